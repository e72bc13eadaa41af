package goclient

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/goclient/differential/applications"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

var record = flag.Bool("record", false, "let TestApplications_onOtherBrokers rewrite the recorded results")

// installApplications returns the Go program, and those of the clients that APPLICATIONS names.
func installApplications(t *testing.T) map[string]applications.Program {
	programs := map[string]applications.Program{"go": applications.Go}
	for _, name := range strings.FieldsFunc(os.Getenv("APPLICATIONS"), func(r rune) bool { return r == ',' }) {
		programs[name] = must(applications.Install(t.Context(), name, must(filepath.Abs("../clients")), t.TempDir()))
	}
	return programs
}

func playApplications(t *testing.T, play *applications.Play) applications.Results {
	t.Helper()
	play.Settle = map[string]time.Duration{"go": time.Second, "javascript": 2 * time.Second, "python": 2 * time.Second, "java": 6 * time.Second}[play.Client]
	results, err := play.Run(t.Context())
	if err != nil {
		t.Errorf("%s at %s: %v", play.Client, play.Address, err)
	}
	return results
}

// The applications get no less from this version than from the recorded releases. With all names untracked, they get
// what they do from RabbitMQ. They also outlast a growth. APPLICATIONS=java,javascript,python adds those clients.
func TestApplications(t *testing.T) {
	rabbitmq, old := applications.Recorded("rabbitmq"), []applications.Results{applications.Recorded("0.5"), applications.Recorded("0.6")}
	for name, program := range installApplications(t) {
		t.Run(name+"/growth", func(t *testing.T) {
			t.Parallel()
			playGrowth(t, name, program)
		})
		for setup, untracked := range map[string]string{"default": "", "untracked": ".", "alerts": applications.StoreNothing} {
			t.Run(name+"/"+setup, func(t *testing.T) {
				t.Parallel()
				if len(rabbitmq[applications.All(name)[0].Name()][0]) == 0 {
					t.Fatalf("nothing is recorded for %s", name)
				}
				n := harness.Start(t, "--stream-untracked-consumers="+untracked, "--log-level=warn")
				play := &applications.Play{Client: name, Program: program, Address: n.Stream}
				if setup == "alerts" {
					play.AtEnd = func() { wantOnlyAStuckConsumersAlert(t, n, applications.All(name)[0].Name()) }
				}
				got := playApplications(t, play)
				faults := applications.Regressions(name, got, old...)
				switch setup {
				case "untracked":
					faults = applications.Differences(name, got, rabbitmq)
				case "alerts":
					faults = nil
				}
				for _, fault := range faults {
					t.Error(fault)
				}
				if missed := applications.MissedEarly(name, got); len(missed) > 0 {
					t.Errorf("these miss a message that was published after their subscription: %s", missed)
				}
				t.Logf("FIGURE %s applications, %s: %d run three times; %d differ from RabbitMQ, and %d from 0.6",
					name, setup, len(got), len(applications.Differences(name, got, rabbitmq)), len(applications.Differences(name, got, old[1])))
			})
		}
	}
}

// wantOnlyAStuckConsumersAlert adds a consumer that takes no message, and plays the node's metrics to the alert rules.
func wantOnlyAStuckConsumersAlert(t *testing.T, n *harness.Node, stream string) {
	rig.Retry(t, time.Minute, func() error {
		if check := n.Run(t, "check", "lag", "--critical", "1"); check.Code != 0 {
			return fmt.Errorf("check lag: %s", check.Out)
		}
		return nil
	})
	if c := rig.GetJSON[admin.Cluster](t, n, "/api/v1/cluster"); len(c.ProblemDetails)+len(c.Applications) > 0 {
		t.Errorf("status reports %+v and %+v", c.ProblemDetails, c.Applications)
	}
	must(rig.Dial(t, n).Subscribe(t.Context(), client.ConsumerConfig{
		Stream: stream, Offset: wire.FromOffset(0), Credit: 1, ManualCredit: true, Deliver: func(*client.Delivery) {}, Properties: map[string]string{"name": "stuck"},
	}))
	rig.Eventually(t, "the stuck consumer has a lag", func() bool {
		age, _ := n.Metric("/metrics/streams", fmt.Sprintf(`millrace_consumer_lag_seconds{vhost="/",stream=%q,reference="stuck"}`, stream))
		return age > 0
	})
	if os.Getenv("PROMTOOL") == "" {
		t.Log("set PROMTOOL to check the alert rules too")
		return
	}
	// Nothing changes for an hour, except that unread messages get older.
	series := []map[string]string{{"series": `up{job="millrace"}`, "values": "1x60"}}
	for line := range strings.Lines(string(must(n.Get("/metrics"))) + string(must(n.Get("/metrics/streams")))) {
		at := strings.LastIndex(line, " ")
		if !strings.HasPrefix(line, "millrace_") {
			continue
		}
		name, value := line[:at], strings.TrimSpace(line[at:])
		if strings.HasPrefix(name, "millrace_consumer_lag_seconds") && value != "0" {
			value += "+60"
		}
		series = append(series, map[string]string{"series": name, "values": value + "x60"})
	}
	test := must(json.Marshal(map[string]any{
		"rule_files": []string{rig.WriteFile(t, "rules.yaml", harness.Run(t, "generate", "prometheus-rules"))},
		"tests": []any{map[string]any{"interval": "1m", "input_series": series, "promql_expr_test": []any{map[string]any{
			"expr": `count by (alertname, reference) (ALERTS)`, "eval_time": "1h",
			"exp_samples": []any{map[string]any{"labels": `{alertname="MillraceConsumerLag", reference="stuck"}`, "value": 1}},
		}}}},
	}))
	if out, err := exec.Command(os.Getenv("PROMTOOL"), "test", "rules", rig.WriteFile(t, "test.yaml", string(test))).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// The recorded results are still what RabbitMQ delivers. -record rewrites them, and keeps those of the releases.
func TestApplications_onOtherBrokers(t *testing.T) {
	address := "127.0.0.1:" + freePort()
	startRabbit(t, "stream.listeners.tcp.1 = "+address, "stream.advertised_host = 127.0.0.1", "log.console.level = critical")
	results := applications.Recorded("rabbitmq")
	for name, program := range installApplications(t) {
		got := playApplications(t, &applications.Play{Client: name, Program: program, Address: address})
		if differences := applications.Differences(name, got, results); len(differences) > 0 && !*record {
			t.Error(strings.Join(differences, "\n"))
		}
		maps.Copy(results, got)
		t.Logf("FIGURE %s applications on RabbitMQ: %d of %d miss a message that was published after their subscription",
			name, len(applications.MissedEarly(name, got)), len(got))
	}
	if *record {
		byBroker := map[string]applications.Results{"rabbitmq": results, "0.5": applications.Recorded("0.5"), "0.6": applications.Recorded("0.6")}
		harness.Must(t, os.WriteFile("differential/applications/testdata/received.txt", []byte(applications.Record(byBroker)), 0o644))
	}
}
