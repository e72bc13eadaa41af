package goclient

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/speed"
	"github.com/millrace/millrace/internal/nettest"
)

// A rabbit is a RabbitMQ node with its own folder and epmd. It listens on loopback only.
type rabbit struct {
	manager
	prefix string
	env    []string
	amqp   string // host:port
	pid    int
	dir    string
	kill   func()
}

func freePort() string { return strconv.Itoa(must(nettest.TakePort())) }

// startRabbit installs RabbitMQ 4 into the folder that RABBITMQ names, unless it is there. More
// lines for rabbitmq.conf also turn on the stream plugins.
func startRabbit(t *testing.T, settings ...string) *rabbit {
	epmd := freePort()
	r := prepareRabbit(t, "rabbit", epmd, settings...)
	r.startEpmd(epmd)
	r.start()
	return r
}

func (r *rabbit) startEpmd(port string) {
	r.launch(exec.Command(r.prefix+"/bin/epmd", "-address", "127.0.0.1", "-port", port))
}

// prepareRabbit writes the files of a node, and starts nothing.
func prepareRabbit(t *testing.T, name, epmd string, settings ...string) *rabbit {
	prefix := os.Getenv("RABBITMQ")
	if prefix == "" {
		t.Skip("set RABBITMQ to an absolute path, into which micromamba installs RabbitMQ")
	}
	server := filepath.Join(prefix, "lib/rabbitmq/sbin/rabbitmq-server")
	if _, err := os.Stat(server); err != nil {
		if out, err := exec.Command("micromamba", "create", "-y", "-p", prefix, "-c", "conda-forge", "rabbitmq-server=4.2").CombinedOutput(); err != nil {
			t.Fatalf("micromamba: %v\n%s", err, out)
		}
	}
	dir, port, amqp := t.TempDir(), freePort(), "127.0.0.1:"+freePort()
	plugins := "rabbitmq_management"
	if len(settings) > 0 {
		plugins += ",rabbitmq_stream,rabbitmq_stream_management"
	}
	for name, text := range map[string]string{
		"rabbit.conf": "listeners.tcp.1 = " + amqp + "\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = " + port + "\nlog.console.level = error\n" + strings.Join(settings, "\n") + "\n",
		"plugins":     "[" + plugins + "].\n",
	} {
		must(0, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	const loopback = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}"
	r := &rabbit{manager: newManager(t, "http://127.0.0.1:"+port), prefix: prefix, amqp: amqp, env: []string{
		"PATH=" + prefix + "/bin:" + os.Getenv("PATH"), "HOME=" + dir, "LANG=C.UTF-8",
		"RUNNING_UNDER_SYSTEMD=true", // the script then replaces itself with the broker
		"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT=" + epmd, "RABBITMQ_NODENAME=" + name + "@localhost", "RABBITMQ_DIST_PORT=" + freePort(),
		"RABBITMQ_CONFIG_FILE=" + dir + "/rabbit.conf", "RABBITMQ_ENABLED_PLUGINS_FILE=" + dir + "/plugins", "RABBITMQ_CONF_ENV_FILE=" + dir + "/absent",
		"RABBITMQ_MNESIA_BASE=" + dir, "RABBITMQ_LOG_BASE=" + dir, "RABBITMQ_LOGS=-", "RABBITMQ_SCHEDULER_BIND_TYPE=u",
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=" + loopback, "RABBITMQ_CTL_ERL_ARGS=" + loopback,
	}}
	r.dir = dir
	return r
}

func (r *rabbit) launch(cmd *exec.Cmd) (kill func()) {
	cmd.Dir = r.dir
	cmd.Env = r.env
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	kill = must(speed.Start(cmd))
	r.t.Cleanup(kill)
	r.pid = cmd.Process.Pid
	return kill
}

// start starts the broker, and waits for its management API.
func (r *rabbit) start() {
	r.begin()
	r.awaitAPI()
}

func (r *rabbit) begin() {
	r.kill = r.launch(exec.Command(filepath.Join(r.prefix, "lib/rabbitmq/sbin/rabbitmq-server")))
}

func (r *rabbit) awaitAPI() {
	t := r.t
	for end := time.Now().Add(10 * time.Minute); ; time.Sleep(time.Second) {
		overview, err := r.Overview()
		if err == nil {
			t.Log("RabbitMQ", overview.RabbitMQVersion)
			return
		}
		if speed.Ended(r.pid) {
			t.Fatal("RabbitMQ ended during its start")
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}

// retentionScript prints the limits that RabbitMQ hands to each stream's log. The management API
// shows only those of policies.
const retentionScript = `rabbit_json:encode(maps:from_list([begin
	{resource, VHost, queue, Name} = amqqueue:get_name(Q),
	Limits = maps:from_list(maps:get(retention, rabbit_stream_queue:update_stream_conf(Q, #{}))),
	{<<VHost/binary, "/", Name/binary>>, #{max_bytes => maps:get(max_bytes, Limits, 0), max_age_ms => maps:get(max_age, Limits, 0)}}
end || Q <- rabbit_amqqueue:list()]))`

type limits struct {
	MaxBytes int64 `json:"max_bytes"`
	MaxAgeMS int64 `json:"max_age_ms"`
}

func (r *rabbit) limits() (all map[string]limits) {
	cmd := exec.Command(r.prefix+"/lib/rabbitmq/sbin/rabbitmqctl", "eval", `io:format("~s~n", [`+retentionScript+`]).`)
	cmd.Env = r.env
	out, err := cmd.CombinedOutput()
	if err != nil || json.NewDecoder(bytes.NewReader(out)).Decode(&all) != nil {
		r.t.Fatalf("rabbitmqctl: %v\n%s", err, out)
	}
	return all
}

func (m manager) get(path string) []byte {
	req := must(http.NewRequest("GET", m.Endpoint+"/api/"+path, nil))
	req.SetBasicAuth(m.Username, m.Password)
	res := must(http.DefaultClient.Do(req))
	defer m.done(res, nil)
	return must(io.ReadAll(res.Body))
}

// A change is made in the same way on both brokers.
type change func(manager)

func pick[T any](r *rand.Rand, among ...T) T { return among[r.IntN(len(among))] }

func drawStream(r *rand.Rand, vhost, name string) change {
	arguments := map[string]any{"x-queue-type": "stream"}
	if r.IntN(2) == 0 {
		arguments["x-max-age"] = pick(r, "90m", "3D", "2M")
	}
	if r.IntN(2) == 0 {
		arguments["x-max-length-bytes"] = pick(r, 1500, 2500, 9000)
	}
	return func(m manager) {
		m.done(m.DeclareQueue(vhost, name, rabbithole.QueueSettings{Type: "stream", Durable: true, Arguments: arguments}))
	}
}

func drawPolicy(r *rand.Rand, vhost, name string, priority int, operator bool) change {
	p := rabbithole.Policy{
		Pattern: pick(r, ".*", "^logs", "eu$", "-", `^(?!logs-).*`, "^(orders|audit)", "^none$"), Priority: priority,
		ApplyTo: pick(r, "all", "queues", "queues", "streams", "streams", "quorum_queues"), Definition: map[string]any{},
	}
	if operator || r.IntN(2) == 0 { // RabbitMQ takes no max-age in an operator policy
		p.Definition["max-length-bytes"] = 1000 * (1 + r.IntN(4))
	}
	if !operator && r.IntN(3) > 0 {
		p.Definition["max-age"] = pick(r, "30s", "12h", "7D", "1Y")
	}
	if r.IntN(6) == 0 {
		p.Definition["max-length"] = 5
	}
	if len(p.Definition) == 0 {
		p.Definition["queue-leader-locator"] = "balanced"
	}
	return func(m manager) {
		if operator {
			m.done(m.PutOperatorPolicy(vhost, name, rabbithole.OperatorPolicy(p)))
		} else {
			m.done(m.PutPolicy(vhost, name, p))
		}
	}
}

// The same calls go to RabbitMQ and to Millrace. A second node imports RabbitMQ's export.
func TestRabbitMQ_givesTheSameLimits(t *testing.T) {
	const vhosts, seed = 12, 1
	peer, called, imported := startRabbit(t), harness.Start(t), harness.Start(t)
	peer.write() // RabbitMQ reads back what the other test expects of Millrace
	peer.readBack()
	own := newManager(t, called.Management)
	own.write()

	r := rand.New(rand.NewPCG(seed, 0))
	for i := range vhosts {
		vhost := fmt.Sprint("v", i)
		var changes []change
		for _, name := range []string{"orders", "orders-eu", "logs-eu", "logs-us", "audit"} {
			changes = append(changes, drawStream(r, vhost, name))
		}
		names := []string{"a", "b", "c", "d", "b", "a", "e"} // the last two are operator policies
		for at, priority := range r.Perm(len(names)) {       // RabbitMQ breaks a tie by the order in its store
			changes = append(changes, drawPolicy(r, vhost, names[at], priority-2, at >= 5))
		}
		r.Shuffle(len(changes), func(a, b int) { changes[a], changes[b] = changes[b], changes[a] })
		for _, m := range []manager{peer.manager, own} {
			m.done(m.PutVhost(vhost, rabbithole.VhostSettings{}))
			for _, change := range changes {
				change(m)
			}
			m.done(m.DeletePolicy(vhost, "c"))
		}
	}
	file := filepath.Join(t.TempDir(), "definitions.json")
	must(0, os.WriteFile(file, peer.get("definitions"), 0o600))
	imported.Run(t, "import", "definitions", file).Want(0)

	want, kinds := peer.limits(), map[limits]bool{}
	for stream, theirs := range want {
		kinds[theirs] = true
		for how, n := range map[string]*harness.Node{"calls": called, "import": imported} {
			var ours limits
			if err := n.Call("GET", "/api/v1/streams/"+stream+"/retention", nil, &ours); err != nil || ours != theirs {
				vhost, _, _ := strings.Cut(stream, "/")
				t.Errorf("%s by %s has %+v (%v), and in RabbitMQ %+v: %s", stream, how, ours, err, theirs, peer.get("definitions/"+vhost))
			}
		}
	}
	t.Logf("FIGURE policies: %d streams with %d different pairs of limits", len(want), len(kinds))
	if len(want) != 5*vhosts+1 || len(kinds) < 10 {
		t.Error("that compares too little")
	}
}
