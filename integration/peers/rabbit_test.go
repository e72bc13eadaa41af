package peers

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
)

// debianRabbit is the script behind Debian's wrapper, which would switch to the system's user and folders.
const debianRabbit = "/usr/lib/rabbitmq/bin/rabbitmq-server"

// A rabbitInstallation says where the server's script and Erlang's programs are.
type rabbitInstallation struct{ server, bin string }

// findRabbit prefers RabbitMQ 4, which micromamba installs into the folder that -rabbitmq names.
var findRabbit = sync.OnceValues(func() (rabbitInstallation, error) {
	conda := rabbitInstallation{filepath.Join(*rabbitDir, "lib/rabbitmq/sbin/rabbitmq-server"), filepath.Join(*rabbitDir, "bin")}
	if _, err := os.Stat(conda.server); err == nil {
		return conda, nil
	}
	out, err := exec.Command("micromamba", "create", "-y", "-p", *rabbitDir, "-c", "conda-forge", "rabbitmq-server=4.2").CombinedOutput()
	if err == nil {
		return conda, nil
	}
	if _, absent := os.Stat(debianRabbit); absent != nil {
		return conda, fmt.Errorf("install micromamba, or Debian's package rabbitmq-server: %w\n%s", err, out)
	}
	return rabbitInstallation{debianRabbit, "/usr/bin"}, nil
})

// A rabbitCluster is one or more RabbitMQ nodes with their own folders, ports and epmd.
type rabbitCluster struct {
	broker
	rabbitInstallation
	epmdPort int
}

func startRabbit(t *testing.T, run *run, s *subject) *broker {
	installation, err := findRabbit()
	check(t, err)
	dir, err := os.MkdirTemp("", "millrace-rabbitmq-")
	check(t, err)
	t.Cleanup(func() { await(t, "the end of RabbitMQ's writes", func() error { return os.RemoveAll(dir) }) })
	c := &rabbitCluster{broker: broker{driver: streamDriver{}, dataDir: dir}, rabbitInstallation: installation, epmdPort: freePort(t)}
	c.startProcess(t, "epmd", exec.Command(filepath.Join(c.bin, "epmd"), "-address", "127.0.0.1", "-port", strconv.Itoa(c.epmdPort)))
	for i := range s.nodes { // one after another, so that all join the first
		addr := c.startNode(t, fmt.Sprintf("rabbit%d", i+1))
		c.awaitStart(t, func() error {
			conn, err := client.Dial(t.Context(), clientConfig(addr))
			if err != nil {
				return err
			}
			run.versions["RabbitMQ"] = conn.Server.Properties["version"]
			return conn.Close()
		})
		c.addrs = append(c.addrs, addr)
	}
	c.awaitStart(t, func() error { // the start ends with this port
		conn, err := net.Dial("tcp", c.amqp10Addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return &c.broker
}

// rabbitConfig has a large read buffer, and enough credit for the largest window of a publisher.
const rabbitConfig = `listeners.tcp.1 = %[2]s
stream.listeners.tcp.1 = 127.0.0.1:%[1]d
stream.tcp_listen_options.nodelay = true
stream.tcp_listen_options.buffer = 1048576
stream.initial_credits = 250000
stream.credits_required_for_unblocking = 62500
stream.advertised_host = 127.0.0.1
stream.advertised_port = %[1]d
cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = rabbit1@localhost
log.console.level = warning
`

// erlangFlags keep the ports between nodes on loopback. RabbitMQ has no such setting for the port
// on which a new stream replica waits for its leader, so that one listens on all interfaces.
const erlangFlags = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1} -osiris port_range {15000,15999}"

func (c *rabbitCluster) startNode(t *testing.T, name string) (addr string) {
	base, port := filepath.Join(c.dataDir, name), freePort(t)
	c.amqp10Addr = loopback(freePort(t))
	check(t, os.WriteFile(base+".conf", fmt.Appendf(nil, rabbitConfig, port, c.amqp10Addr), 0o600))
	check(t, os.WriteFile(base+".plugins", []byte("[rabbitmq_stream].\n"), 0o600))
	cmd := exec.Command(c.server)
	cmd.Env = []string{
		"PATH=" + c.bin + ":" + os.Getenv("PATH"), "HOME=" + c.dataDir, "LANG=C.UTF-8",
		"RUNNING_UNDER_SYSTEMD=true", // the script then replaces itself with the broker
		"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT=" + strconv.Itoa(c.epmdPort),
		"RABBITMQ_NODENAME=" + name + "@localhost", "RABBITMQ_DIST_PORT=" + strconv.Itoa(freePort(t)),
		"RABBITMQ_CONFIG_FILE=" + base + ".conf", "RABBITMQ_ENABLED_PLUGINS_FILE=" + base + ".plugins",
		"RABBITMQ_CONF_ENV_FILE=" + base + ".absent", "RABBITMQ_ADVANCED_CONFIG_FILE=" + base + ".absent.config",
		"RABBITMQ_CONFIG_FILES=" + base + ".absent",
		"RABBITMQ_MNESIA_BASE=" + base, "RABBITMQ_LOG_BASE=" + base, "RABBITMQ_LOGS=-",
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=" + erlangFlags,
		// By default each node binds its first scheduler to the first core. Here it shares the cores.
		"RABBITMQ_SCHEDULER_BIND_TYPE=u",
	}
	c.startProcess(t, name, cmd)
	return loopback(port)
}

func (c *rabbitCluster) startProcess(t *testing.T, name string, cmd *exec.Cmd) {
	cmd.Dir = c.dataDir
	logTo(t, cmd, name)
	startProcess(t, cmd)
	c.pids = append(c.pids, cmd.Process.Pid)
}
