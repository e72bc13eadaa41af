package clients

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
)

// applicationMessages is how many numbers an application publishes to each destination.
const applicationMessages = 30

const springBuild = `set -e; for boot in boot3 boot4; do rm -rf $boot
	mvn -B -q -P $boot dependency:copy-dependencies -DoutputDirectory=$boot/lib
	javac -J-XX:TieredStopAtLevel=1 -proc:none -parameters -cp "$boot/lib/*" -d $boot Application.java
done`

func portOf(t *testing.T, address string) string {
	_, port, err := net.SplitHostPort(address)
	harness.Must(t, err)
	return port
}

// linesOf returns "LABEL NUMBER" for each label and number.
func linesOf(labels ...string) (lines []string) {
	for _, label := range labels {
		for n := range applicationMessages {
			lines = append(lines, fmt.Sprint(label, " ", n))
		}
	}
	return lines
}

// expectAll reads these lines in any order, each once.
func (p *process) expectAll(lines ...string) {
	p.t.Helper()
	for len(lines) > 0 {
		line := p.next()
		at := slices.Index(lines, line)
		if at < 0 {
			p.t.Fatalf("%s printed %q, and not one of %q", p.name, line, lines)
		}
		lines = slices.Delete(lines, at, at+1)
	}
}

// springLines is what the listeners in the folder spring print.
func springLines() []string {
	lines := linesOf("amqp-listener", "super-stream-listener")
	for n := range applicationMessages {
		lines = append(lines, fmt.Sprint("stream-listener-", []string{"us ", "eu "}[n%2], n))
	}
	return lines
}

func (p program) startSpring(t *testing.T, boot string, n *harness.Node, web string) *process {
	p.command = []string{"java", "-XX:TieredStopAtLevel=1", "-cp", boot + ":" + boot + "/lib/*", "shop.Application",
		"--spring.rabbitmq.host=localhost", "--spring.rabbitmq.port=" + portOf(t, n.AMQP), "--spring.rabbitmq.stream.port=" + portOf(t, n.Stream),
		"--server.address=localhost", "--server.port=" + portOf(t, web)}
	return p.start(t, p.name)
}

// The applications are told nothing about the broker but its host and ports.
func TestSpring(t *testing.T) {
	brokers := map[string]func(*testing.T) *harness.Node{"boot3": startWithAMQP, "boot4": func(t *testing.T) *harness.Node {
		c := harness.StartCluster(t, 3, "--amqp-addr", "localhost:0")
		return c.Others(c.MetaLeader())[0] // its catalog lags behind each declaration
	}}
	for name, lines := range map[string][]string{"spring": springLines(), "spring-cloud": linesOf("orders", "invoices")} {
		t.Run(name, func(t *testing.T) {
			skipUnlessChosen(t, name)
			p := language{name: name, build: springBuild}.install(t)
			for _, boot := range []string{"boot3", "boot4"} {
				t.Run(boot, func(t *testing.T) {
					n, web := brokers[boot](t), nettest.FreeAddress(t)
					p.startSpring(t, boot, n, web).expectAll(append([]string{"started"}, lines...)...)
					expectHealthy(t, "localhost:"+portOf(t, web))
				})
			}
		})
	}
}

func expectHealthy(t *testing.T, address string) {
	res, err := http.Get("http://" + address + "/actuator/health")
	harness.Must(t, err)
	defer res.Body.Close()
	var health struct {
		Status     string
		Components map[string]struct{ Status string }
	}
	harness.Must(t, json.NewDecoder(res.Body).Decode(&health))
	if res.StatusCode != http.StatusOK || health.Status != "UP" || health.Components["rabbit"].Status != "UP" {
		t.Errorf("the health is %d %+v", res.StatusCode, health)
	}
}

// FastStream invents a consumer tag at each start. Its second run must get no message of the first.
func TestFastStream(t *testing.T) {
	skipUnlessChosen(t, "faststream")
	p := language{name: "faststream", build: pipInstall, command: python}.install(t)
	n := startWithAMQP(t)
	conn := rig.Dial(t, n)
	defer conn.Close()
	for i, run := range []string{"first", "second"} {
		application := p.start(t, "faststream", "PORT="+portOf(t, n.AMQP), "RUN="+run)
		application.expectAll(linesOf(run)...)
		rig.Eventually(t, "the last ack is the stored offset", func() bool {
			offset, err := conn.QueryOffset(t.Context(), "billing", "orders")
			return err == nil && int(offset) == (i+1)*applicationMessages-1
		})
		application.kill()
	}
	if references := rig.GetJSON[[]any](t, n, "/api/v1/streams/%2F/orders/tracking"); len(references) != 1 {
		t.Errorf("the stream has the references %v", references)
	}
}
