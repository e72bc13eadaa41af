//go:build cases

package bucket

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// timeScale is how many seconds pass for the rules in one second of the test.
const timeScale = 15

// A recording has one sample of each series for every second.
type recording struct {
	series map[string][]string
	length int
}

// add appends a scrape. It scales the series that are in seconds.
func (r *recording) add(scrape string) {
	for line := range strings.Lines(scrape) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		value, err := strconv.ParseFloat(text, 64)
		if err != nil {
			continue // a comment
		}
		if strings.Contains(name, "_seconds{") {
			value *= timeScale
		}
		for len(r.series[name]) < r.length {
			r.series[name] = append(r.series[name], "stale")
		}
		r.series[name] = append(r.series[name], strconv.FormatFloat(value, 'f', -1, 64))
	}
	r.length++
}

// firing is a check for promtool: at a sample, an alert fires for exactly these consumers of a stream.
func firing(sample int, alert, stream string, references ...string) map[string]any {
	var samples []any
	for _, reference := range references {
		samples = append(samples, map[string]any{"labels": fmt.Sprintf("{reference=%q}", reference), "value": 1})
	}
	return map[string]any{
		"expr":      fmt.Sprintf(`count by (reference) (ALERTS{alertstate="firing", alertname=%q, stream=%q})`, alert, stream),
		"eval_time": fmt.Sprint(sample*timeScale, "s"), "exp_samples": samples,
	}
}

// evaluate lets promtool apply the binary's rules to the recording.
func (r *recording) evaluate(t *testing.T, checks []any) {
	var input []any
	for name, values := range r.series {
		input = append(input, map[string]string{"series": name, "values": strings.Join(values, " ") + " stale"})
	}
	interval := fmt.Sprint(timeScale, "s")
	text, err := json.Marshal(map[string]any{
		"rule_files":          []string{rig.WriteFile(t, "rules.yaml", harness.Run(t, "generate", "prometheus-rules"))},
		"evaluation_interval": interval,
		"tests":               []any{map[string]any{"interval": interval, "input_series": input, "promql_expr_test": checks}},
	})
	harness.Must(t, err)
	if out, err := exec.Command(os.Getenv("PROMTOOL"), "test", "rules", rig.WriteFile(t, "test.yaml", string(text))).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// One alert fires before retention deletes a consumer's first unread message, and another afterwards. Neither
// fires for a consumer that keeps up. A segment or a part is over a fifth of the limit on size, and goes as a whole.
func TestAlerts_unreadMessages(t *testing.T) {
	if os.Getenv("PROMTOOL") == "" {
		t.Skip(".ci/run and make long STEP=alerts run this test")
	}
	t.Parallel()
	const expiring, expired = "MillraceUnreadMessagesExpiring", "MillraceUnreadMessagesExpired"
	const stored = 240
	plain := &rig.NumberedNode{T: t, Node: harness.Start(t, rig.RetainOften...), Next: map[string]int{}}
	plain.Connect()
	tiered := startSaver(t, folderStore(t), smallDisk...)
	nodes := map[string]*rig.NumberedNode{"age": plain, "size": plain, "tiered-age": tiered.NumberedNode, "tiered-size": tiered.NumberedNode}
	streams := slices.Collect(maps.Keys(nodes))
	plain.Create("age", "max-age", "20s")
	plain.Create("size", "max-length-bytes", "1000000", "stream-max-segment-size-bytes", "300000")
	tiered.create("tiered-age", "max-age", "20s")
	tiered.create("tiered-size", "max-length-bytes", "1000000")
	for stream, n := range nodes {
		n.Publish(stream, stored)
		n.Publish(stream, 2)
		harness.Must(t, n.Conn.StoreOffset("away", stream, stored))
	}
	harness.Must(t, tiered.Conn.StoreOffset("away", "tiered-age", 0))

	r := recording{series: map[string][]string{}}
	var checks []any
	scrape := func() string {
		return plain.Node.Request("GET", "/metrics/streams", nil).Want(t, 200) + tiered.Node.Request("GET", "/metrics/streams", nil).Want(t, 200)
	}
	inBucket := map[string]bool{}
	for began, tick := time.Now(), time.Tick(time.Second); len(nodes) > 0; <-tick {
		if time.Since(began) > 3*time.Minute {
			t.Fatalf("%d streams still have the unread message", len(nodes))
		}
		text := scrape()
		previous := r.length - 1
		for r.length <= int(time.Since(began)/time.Second) {
			r.add(text)
		}
		for stream, n := range nodes {
			s := n.Describe(stream)
			if s.FirstOffset == 0 && s.History.NextOffset > stored { // move to a chunk whose age no scrape has seen on the disk
				inBucket[stream] = true
				harness.Must(t, n.Conn.StoreOffset("away", stream, stored))
			}
			if s.FirstOffset > stored+1 {
				checks = append(checks, firing(8, expiring, stream), firing(previous, expiring, stream, "away"), firing(previous, expired, stream))
				harness.Must(t, n.Conn.StoreOffset("away", stream, s.NextOffset-1))
				harness.Must(t, n.Conn.StoreOffset("prompt", stream, s.NextOffset-1))
				delete(nodes, stream)
				continue
			}
			harness.Must(t, n.Conn.StoreOffset("prompt", stream, s.NextOffset-1))
			n.Publish(stream, 18)
			if stream == "tiered-age" {
				n.Units(stream, 2) // so that the disk has only young messages
			}
		}
	}
	if !inBucket["tiered-age"] || !inBucket["tiered-size"] {
		t.Errorf("the unread message has left the disk in %v", inBucket)
	}
	time.Sleep(time.Second)                                             // for which a node repeats its last scrape
	for text, end := scrape(), r.length+90/timeScale; r.length < end; { // nothing changes while the alert is pending
		r.add(text)
	}
	for _, stream := range streams {
		checks = append(checks, firing(r.length-1, expiring, stream), firing(r.length-1, expired, stream, "away"))
	}
	r.evaluate(t, checks)
}

// A restart must not reset the alert on a consumer whose next message is only in the bucket.
func TestAlerts_firstScrapeHasTheTieredAge(t *testing.T) {
	t.Parallel()
	s := startSaver(t, folderStore(t), smallDisk...)
	s.create("orders")
	s.Publish("orders", 2)
	published := time.Now()
	s.Node.Run(t, "tracking", "set", "orders", "away", "0").Want(0)
	s.fillSmall("orders", 3)
	s.awaitHistory(s.Node, "orders")
	s.Restart(s.Node.Kill)
	least := time.Since(published).Truncate(time.Millisecond).Seconds()
	// The node is ready once the leader is elected, but may omit the stream until that leader's first sync has ended.
	var scrape string
	rig.Eventually(t, "a scrape with the stream", func() bool {
		text, err := s.Node.Get("/metrics/streams")
		harness.Must(t, err)
		scrape = string(text)
		return strings.Contains(scrape, `stream="orders"`)
	})
	if age, err := harness.MetricIn(scrape, `millrace_consumer_lag_seconds{vhost="/",stream="orders",reference="away"}`); age < least/2 {
		t.Errorf("the age is %v s, want about %v: %v", age, least, err)
	}
}
