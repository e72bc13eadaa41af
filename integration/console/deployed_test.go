package console

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

// proxyHost leads to loopback in Chromium.
const proxyHost = "console.localhost"

const nginxConfig = `daemon off; pid %[1]s/pid; events {}
http {
  access_log off; client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; scgi_temp_path %[1]s; uwsgi_temp_path %[1]s;
  server {
    listen %[2]s ssl; ssl_certificate %[3]s/tls.crt; ssl_certificate_key %[3]s/tls.key;
    location / {
      proxy_pass https://%[4]s; proxy_ssl_verify on; proxy_ssl_name localhost; proxy_ssl_trusted_certificate %[3]s/ca.crt;
      proxy_set_header Host $http_host; proxy_set_header X-Forwarded-Proto $scheme; proxy_set_header X-Forwarded-For $remote_addr;
    }
  }
}`

// startNginx serves a node's TLS port with nginx's defaults, and returns the console's address.
func startNginx(t *testing.T, keys, target string) string {
	dir := harness.OpenDir(t)
	addr := nettest.FreeAddress(t)
	config := filepath.Join(dir, "nginx.conf")
	harness.Must(t, os.WriteFile(config, fmt.Appendf(nil, nginxConfig, dir, addr, keys, target), 0o600))
	nginx := exec.Command("nginx", "-e", "stderr", "-c", config)
	nginx.Stderr = os.Stderr
	harness.Must(t, nginx.Start())
	t.Cleanup(func() {
		harness.Must(t, nginx.Process.Signal(syscall.SIGTERM))
		harness.Must(t, nginx.Wait())
	})
	rig.Retry(t, time.Minute, func() error {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	})
	_, port, _ := net.SplitHostPort(addr)
	return "https://" + net.JoinHostPort(proxyHost, port)
}

// startMember runs a Java consumer, and counts its records. stop makes it leave its group.
func startMember(t *testing.T, read *atomic.Int64, args ...string) (stop func()) {
	java := exec.Command("java", append([]string{
		"-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", harness.KafkaClassPath(t, harness.Kafka4), "testdata/Member.java",
	}, args...)...)
	java.Stderr = os.Stderr
	in, err := java.StdinPipe()
	harness.Must(t, err)
	out, err := java.StdoutPipe()
	harness.Must(t, err)
	harness.Must(t, java.Start())
	go func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			read.Add(1)
		}
	}()
	stop = func() {
		in.Close()
		_ = java.Wait() // fails if it has stopped before
	}
	t.Cleanup(stop)
	return stop
}

func TestDeployed(t *testing.T) {
	if os.Getenv("CONSOLE_DEPLOYED") == "" {
		t.Skip("make long STEP=console-deployed runs this test, which needs nginx, Java and Maven")
	}
	standby := harness.StartSecure(t, "--http-hosts", proxyHost) // the primary uses its keys too
	secure := nettest.FreeAddress(t)
	c := harness.NewCluster(t, 3, append(objectstest.Flags(objectstest.NewServer(t).Config), "--bucket-interval", "1s", harness.WithKafka)...)
	c.Nodes[1].AddArgs("--http-tls-addr", secure, "--stream-tls-addr", "", "--http-hosts", proxyHost, "--tls-cert", standby.File("tls.crt"), "--tls-key", standby.File("tls.key"))
	c.Restart(c.Nodes...)
	o := operator{startBrowser(t), c.Nodes[0]}
	addUser(t, o.node, "ops", "administrator")
	o.run("permission set ops / --read .* --write .* --configure .* --groups .*")
	o.run("super create orders --partitions 48")
	for i := range 48 {
		o.node.Publish(t, fmt.Sprint("orders-", i), numbered(100)...)
	}
	rig.Site{T: t, Node: o.node}.Run("user add mover --tags administrator")
	rig.Site{T: t, Node: standby.Node}.Run("mirror create dr --all --from-http", strings.Replace(o.node.HTTP, "//", "//mover@", 1))
	protocols := map[string]string{"billing": "classic", "shipping": "consumer"}
	var stops []func()
	for group, protocol := range protocols {
		for i := range 2 {
			stops = append(stops, startMember(t, new(atomic.Int64), c.Nodes[i].Kafka, group, fmt.Sprint(group, "-", i), protocol, "earliest"))
		}
	}
	rig.Within(t, "the groups read everything", 2*time.Minute, func() bool {
		return strings.Count(o.run("tracking list orders -o ndjson"), `"committed_offset":100`) == 2*48
	})

	o.do("connect", startNginx(t, standby.Dir, secure))
	o.do("signIn", "ops", "ops")
	o.do("primarySite")
	o.do("javaGroups", protocols)
	o.do("publishAndFind")
	for _, stop := range stops {
		stop()
	}
	for group, protocol := range protocols {
		o.do("rewindGroup", group)
		var read atomic.Int64
		stop := startMember(t, &read, o.node.Kafka, group, group, protocol, "latest")
		rig.Within(t, group+" reads everything again", time.Minute, func() bool { return read.Load() == 4801 })
		stop()
	}
	o.do("connect", startNginx(t, standby.Dir, standby.HTTPTLS))
	o.do("signIn", "ops", "ops")
	o.do("standbySite")

	o.do("connect", startNginx(t, standby.Dir, secure))
	o.do("signIn", "ops", "ops")
	c.Nodes[1].Kill()
	o.do("see", "Node n2 does not answer. Try the console of n1")
}
