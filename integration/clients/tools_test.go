package clients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// TestTools runs tools that were written for RabbitMQ against the management port.
func TestTools(t *testing.T) {
	skipUnlessChosen(t, "tools")
	dir, js := build(t, "tools", "sh unpack.sh"), javascript.install(t)
	t.Run("rabbitmqadmin inspects", func(t *testing.T) { adminInspects(t, dir, js) })
	t.Run("rabbitmqadmin exports and imports", func(t *testing.T) { adminExportsAndImports(t, dir) })
	t.Run("netdata", func(t *testing.T) { netdataCollects(t, dir, js) })
	t.Run("javascript stream", func(t *testing.T) { setUpStream(t, js) })
	t.Run("javascript super stream", func(t *testing.T) { setUpSuperStream(t, js) })
}

// rabbitmqadmin runs that tool against one node.
type rabbitmqadmin struct {
	t    *testing.T
	dir  string
	node *harness.Node
}

func (a rabbitmqadmin) run(args string, more ...string) string {
	a.t.Helper()
	tool := []string{"python3", "usr/bin/rabbitmqadmin", "-H", "localhost", "-P", managementPort(a.t, a.node), "-f", "tsv", "-q"}
	return run(a.t, a.dir, slices.Concat(tool, strings.Fields(args), more)...)
}

// prints compares the output word by word.
func (a rabbitmqadmin) prints(args, want string) {
	a.t.Helper()
	if got := strings.Join(strings.Fields(a.run(args)), " "); got != want {
		a.t.Errorf("rabbitmqadmin %s printed %q, want %q", args, got, want)
	}
}

func adminInspects(t *testing.T, dir string, js program) {
	n := harness.Start(t)
	admin := rabbitmqadmin{t, dir, n}
	conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream})
	harness.Must(t, err)
	defer conn.Abort()
	admin.run("close connection", "name="+strings.TrimSpace(admin.run("list connections name")))
	rig.Within(t, "the connection is closed", hangs, func() bool { return conn.Err() != nil })

	admin.run("declare queue name=numbers queue_type=stream")
	js.play(t, "publish-named", n.Stream).publish(0, 200)
	admin.prints("list queues", "numbers 200")
	admin.prints("list vhosts", "/ 200")
	admin.prints("list nodes name running", "dev@localhost True")
	admin.prints("show overview queue_totals.messages object_totals.queues", "200 1")
	admin.run("delete queue name=numbers")
	admin.prints("list queues", "")
}

func adminExportsAndImports(t *testing.T, dir string) {
	from, to := rabbitmqadmin{t, dir, harness.Start(t)}, rabbitmqadmin{t, dir, harness.Start(t)}
	from.run("declare vhost name=shop")
	from.run("declare vhost_limit vhost=shop name=max-queues value=5")
	from.run("declare user name=ann password=a-long-password tags=monitoring")
	from.run("declare permission vhost=shop user=ann configure=.* write=.* read=.*")
	from.run(`-V shop declare exchange name=orders type=direct arguments={"x-super-stream":true}`)
	from.run(`-V shop declare queue name=orders-eu queue_type=stream arguments={"x-max-age":"7D"}`)
	from.run(`-V shop declare binding source=orders destination=orders-eu routing_key=eu arguments={"x-stream-partition-order":0}`)
	file := filepath.Join(t.TempDir(), "definitions.json")
	from.run("export", file)
	to.run("import", file)

	to.prints("list queues vhost name arguments.x-max-age", "shop orders-eu 7D")
	to.prints("list users name tags", "ann monitoring guest administrator")
	to.prints("list vhost_limits vhost value", `shop {"max-queues": 5}`)
	conn, err := client.Dial(t.Context(), client.Config{Addr: to.node.Stream, User: "ann", Password: "a-long-password", VirtualHost: "shop"})
	harness.Must(t, err)
	defer conn.Abort()
	if route, err := conn.Route(t.Context(), "orders", "eu"); !slices.Equal(route, []string{"orders-eu"}) {
		t.Errorf("the imported super stream routes to %q; error: %v", route, err)
	}
}

// netdataCollects runs Netdata's RabbitMQ collector without the Netdata daemon.
func netdataCollects(t *testing.T, dir string, js program) {
	n := harness.Start(t)
	js.play(t, "publish", n.Stream).publish(0, 200)
	js.play(t, "consume", n.Stream).receives(0, 200)

	home := t.TempDir()
	job := "{host: localhost, port: " + managementPort(t, n) + ", user: guest, pass: guest, collect_queues_metrics: yes}"
	harness.Must(t, os.Mkdir(filepath.Join(home, "python.d"), 0o700))
	harness.Must(t, os.WriteFile(filepath.Join(home, "python.d", "rabbitmq.conf"), []byte(job), 0o600))
	plugin := program{dir: dir}
	// Debian builds the collector for its own Python. It calls load_module, which Python 3.15 lacks.
	plugin.command = []string{"/usr/bin/python3", "-u", "usr/lib/netdata/plugins.d/python.d.plugin", "rabbitmq", "nolock"}
	collector := plugin.start(t, "netdata", "PYTHONPATH=lib", "NETDATA_USER_CONFIG_DIR="+home, "NETDATA_LIB_DIR="+home)

	missing := []string{
		"'queue_totals_messages_ready' = 200", "'object_totals_queues' = 1", "'object_totals_consumers' = 1",
		"'mem_used' = ", "'disk_free' = ", "numbers_messages' = 200",
	}
	for giveUp := time.Now().Add(hangs); len(missing) > 0; {
		line := collector.next()
		missing = slices.DeleteFunc(missing, func(figure string) bool { return strings.Contains(line, figure) })
		if time.Now().After(giveUp) {
			t.Fatalf("the collector never reported %q", missing)
		}
	}
}

// setUpStream makes the management calls with which the JavaScript client's own
// tests prepare and inspect a stream. Those tests are not in the npm package.
func setUpStream(t *testing.T, js program) {
	n := harness.Start(t)
	manage(t, n, "PUT vhosts/shop", "")
	manage(t, n, "PUT permissions/shop/guest", `{"configure":".*","write":".*","read":".*"}`)
	manage(t, n, "DELETE vhosts/shop", "")
	manage(t, n, "PUT queues/%2F/numbers", streamQueue)
	js.play(t, "publish-named", n.Stream).publish(0, 100)
	js.play(t, "consume", n.Stream).receives(0, 100)
	for _, row := range []struct{ call, want string }{
		{"GET queues", `"name":"numbers"`},
		{"GET queues/%2F/numbers", `"messages":100,`},
		{"GET queues/%2F/numbers", `"node":"dev@localhost"`},
		{"GET nodes", `"name":"dev@localhost"`},
		{"GET connections", `"connection_name":`},
		{"GET stream/publishers/%2F/numbers", `"reference":"writer"`},
		{"GET stream/consumers/%2F/", `"identifier":"program"`},
	} {
		var answer bytes.Buffer
		harness.Must(t, json.Compact(&answer, manage(t, n, row.call, "")))
		if !strings.Contains(answer.String(), row.want) {
			t.Errorf("%s lacks %s: %s", row.call, row.want, &answer)
		}
	}
	manage(t, n, "DELETE queues/%2F/numbers", "")
}

// setUpSuperStream builds a super stream from an exchange, queues and bindings, as those tests do.
func setUpSuperStream(t *testing.T, js program) {
	n := harness.Start(t)
	manage(t, n, "PUT exchanges/%2F/numbers",
		`{"type":"direct","durable":true,"auto_delete":false,"arguments":{"x-super-stream-enabled":"true"}}`)
	for _, i := range []int{2, 0, 1} { // The argument decides the order of the partitions.
		partition := fmt.Sprint("numbers-", i)
		manage(t, n, "PUT queues/%2F/"+partition, streamQueue)
		manage(t, n, "POST bindings/%2F/e/numbers/q/"+partition,
			fmt.Sprintf(`{"routing_key":"%d","arguments":{"x-stream-partition-order":"%d"}}`, i, i))
	}
	superStreamGroup(t, js, n)
	manage(t, n, "DELETE exchanges/%2F/numbers", "")
}

const streamQueue = `{"durable":true,"auto_delete":false,"arguments":{"x-queue-type":"stream"}}`

// manage makes a call such as "GET queues", which must succeed.
func manage(t *testing.T, n *harness.Node, call, body string) []byte {
	t.Helper()
	method, path, _ := strings.Cut(call, " ")
	answer := n.Request(method, n.Management+"/api/"+path, body, harness.Header("Content-Type", "application/json"))
	harness.Must(t, answer.Failure())
	return []byte(answer.Body)
}

func managementPort(t *testing.T, n *harness.Node) string {
	t.Helper()
	address, err := url.Parse(n.Management)
	harness.Must(t, err)
	return address.Port()
}
