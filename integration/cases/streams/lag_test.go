//go:build cases

package streams

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// shownLag is what the commands, the console and the metrics say about the consumer "app" of "orders".
type shownLag struct {
	Lag          int `json:"lag_messages"`
	Expired      int `json:"expired_messages"`
	ExpiredTotal int `json:"expired_messages_total"`
}

// wantLag waits until all of them show the same on the stream's leader.
func wantLag(t *testing.T, leader *harness.Node, want shownLag) {
	t.Helper()
	rig.Retry(t, rig.UsableWithin, func() error {
		for name, value := range map[string]int{"lag_messages": want.Lag, "expired_messages_total": want.ExpiredTotal} {
			got, err := leader.Metric("/metrics/streams", "millrace_consumer_"+name+`{vhost="/",stream="orders",reference="app"}`)
			if int(got) != value || err != nil && name == "lag_messages" {
				return fmt.Errorf("the metric %s is %v, want %d: %v", name, got, value, err)
			}
		}
		console := rig.GetJSON[admin.Across[struct{ Readers []shownLag }]](t, leader, "/console/streams").Items[0].Readers
		if len(console) != 1 || console[0] != want {
			return fmt.Errorf("the console has %+v, want %+v", console, want)
		}
		var listed []shownLag
		err := json.Unmarshal([]byte(leader.Run(t, "consumer", "lag", "-o", "json").Out), &listed)
		if len(listed) != 1 || listed[0] != want {
			return fmt.Errorf("consumer lag has %+v, want %+v: %v", listed, want, err)
		}
		return nil
	})
}

func createOrdersOn(t *testing.T, n *harness.Node) *rig.NumberedNode {
	r := &rig.NumberedNode{T: t, Node: n, Next: map[string]int{}}
	r.Connect()
	r.Create("orders")
	return r
}

func emptyOrders(r *rig.NumberedNode) {
	r.T.Helper()
	rig.WantCommand(r.T, r.Node, "stream trim orders --all --yes", 0, "")
	rig.Eventually(r.T, "an empty stream", func() bool { return r.Describe("orders").Messages == 0 })
}

// Deleted messages count as expired, not as lag. They stay counted if the consumer moves on before anybody looks.
func TestLag_expiredMessages(t *testing.T) {
	t.Parallel()
	r := createOrdersOn(t, harness.Start(t))
	r.Publish("orders", 100)
	rig.WantCommand(t, r.Node, "tracking set orders app 9", 0, "")
	emptyOrders(r)
	wantLag(t, r.Node, shownLag{Expired: 90, ExpiredTotal: 90})
	rig.WantCommand(t, r.Node, "check lag --critical 50", 2, "90 messages expired")

	r.Publish("orders", 20)
	emptyOrders(r)
	r.Publish("orders", 5)
	harness.Must(t, r.Conn.StoreOffset("app", "orders", 121))
	wantLag(t, r.Node, shownLag{Lag: 3, ExpiredTotal: 110})
	rig.WantCommand(t, r.Node, "check lag --critical 50", 0, "")
}

// A stored offset gets its whole grace period, however old it is when retention passes it. Then it is evicted.
func TestLag_graceBeginsWhenRetentionPasses(t *testing.T) {
	t.Parallel()
	const grace = 3 * time.Second
	r := createOrdersOn(t, harness.Start(t, "--tracking-grace", grace.String()))
	r.Publish("orders", 20)
	rig.WantCommand(t, r.Node, "tracking set orders app 9", 0, "")
	time.Sleep(grace)
	passed := time.Now()
	emptyOrders(r)
	rig.Eventually(t, "the eviction", func() bool {
		r.Units("orders", 1)
		return r.Describe("orders").StoredOffsets == 0
	})
	if kept := time.Since(passed); kept < grace {
		t.Fatalf("V13: the offset was kept for %v", kept)
	}
	rig.Eventually(t, "the eviction is counted and logged", func() bool {
		count, _ := r.Node.Metric("/metrics/streams", `millrace_stream_stale_offsets_evicted_total{vhost="/",stream="orders"}`)
		return count == 1 && strings.Contains(r.Node.Log(), "reference=app expired_messages=10")
	})
}

// Chunks that a consumer's filter has skipped neither lag nor expire, whichever node leads.
func TestLag_filteredConsumer(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	createOrdersOn(t, c.Nodes[0])
	harness.Must(t, c.AwaitFollowed("orders"))
	r := &rig.NumberedNode{T: t, Node: c.Leader("orders")}
	r.Connect()
	publisher, err := r.Conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders"})
	harness.Must(t, err)
	for id, filter := range strings.Fields("eu eu us us us") {
		harness.Must(t, publisher.SendFiltered(uint64(id), filter, []byte(filter)))
		harness.Must(t, publisher.Drain(t.Context()))
	}
	others := c.Others(r.Node)
	_, err = rig.Dial(t, others[0]).Subscribe(t.Context(), client.ConsumerConfig{
		Stream: "orders", Offset: rig.FromFirst, Deliver: func(*client.Delivery) {}, Properties: map[string]string{"name": "app", "filter.0": "eu"},
	})
	harness.Must(t, err)
	harness.Must(t, r.Conn.StoreOffset("app", "orders", 0))
	wantLag(t, r.Node, shownLag{Lag: 4})
	harness.Must(t, r.Conn.StoreOffset("app", "orders", 1))
	wantLag(t, r.Node, shownLag{})
	emptyOrders(r)
	wantLag(t, r.Node, shownLag{})

	r.Node.Kill()
	var leader string
	rig.Eventually(t, "a new leader", func() bool {
		var s admin.Stream
		err := others[0].Call("GET", "/api/v1/streams/%2F/orders", nil, &s)
		leader = s.Leader
		return err == nil && leader != "" && leader != r.Node.Name
	})
	wantLag(t, c.Named(leader), shownLag{})
}

// An active member that hangs on its first message is listed, and status names the connection to close.
func TestLag_stuckMember(t *testing.T) {
	t.Parallel()
	r := createOrdersOn(t, harness.Start(t, "--stream-consumer-update-timeout", "2s"))
	for range 3 {
		r.Publish("orders", 1)
	}
	for _, hangs := range []bool{true, false} {
		_, err := rig.Dial(t, r.Node).Subscribe(t.Context(), client.ConsumerConfig{
			Stream: "orders", Offset: rig.FromFirst, Deliver: func(*client.Delivery) {}, Credit: 1, ManualCredit: hangs,
			Properties: map[string]string{"name": "app", "single-active-consumer": "true"},
		})
		harness.Must(t, err)
	}
	wantLag(t, r.Node, shownLag{Lag: 3})
	rig.WantCommand(t, r.Node, "check lag --critical 3", 2, "stream.untracked_consumers")
	remedy := rig.AwaitProblem(t, r.Node, "consumer_stuck")
	_, command, _ := strings.Cut(remedy.Remedy, "millrace ")
	remedy.Run(command, "closed")
	remedy.Ends()
	wantLag(t, r.Node, shownLag{Lag: 3}) // the next member has got everything, but only a store shows that it is processed
	harness.Must(t, r.Conn.StoreOffset("app", "orders", 2))
	wantLag(t, r.Node, shownLag{})
}

// A client stores its old offset in a stream that was deleted and created again. It would skip the new messages.
func TestLag_offsetBeyondTheEnd(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	r := createOrdersOn(t, c.Nodes[0])
	r.Publish("orders", 22)
	asked := c.Others(c.Leader("orders"))[0]
	rig.WantCommand(t, asked, "tracking set orders level 22", 0, "") // some clients store the offset to read next
	rig.WantCommand(t, asked, "tracking set orders exempt 18446744073709551615", 0, "")
	rig.WantCommand(t, asked, "check lag", 0, "")
	harness.Must(t, r.Conn.StoreOffset("app", "orders", 499))

	remedy := rig.AwaitProblem(t, asked, "offset_ahead")
	rig.WantCommand(t, asked, "status", 0, `"app"`)
	rig.WantCommand(t, asked, "check lag", 1, "tracking set")
	rig.WantCommand(t, asked, "check lag --group level", 0, "")
	if count, err := asked.Metric("/metrics", `millrace_problems{kind="offset_ahead"}`); count != 1 {
		t.Errorf("the alert's metric is %v: %v", count, err)
	}
	rows := rig.GetJSON[admin.Across[struct{ Readers []admin.TrackingEntry }]](t, asked, "/console/streams").Items[0].Readers
	if len(rows) != 3 || !rows[0].Ahead || rows[2].Ahead {
		t.Errorf("the console has %+v", rows)
	}
	remedy.Run("tracking set orders app first --yes", "")
	remedy.Ends()
	rig.WantCommand(t, asked, "check lag", 0, "")
}

// The command stores no offset before its first match, so that its filter can still be corrected.
func TestLag_ofAFilterThatHasEndedWithoutAMatch(t *testing.T) {
	t.Parallel()
	site := rig.Site{T: t, Node: harness.Start(t)}
	site.Run("stream create orders")
	site.StartCommand(t, strings.NewReader("a\nb\n"), "publish", "orders", "--properties", "region=eu").Finish().Want(0)
	site.Run("consume orders --name app --where region='us'")
	rig.Eventually(t, "the skipped messages are no lag", func() bool { return site.Node.Run(t, "check", "lag", "--critical", "1").Code == 0 })
	rig.WantData(t, site.Node, "V10", "consume orders --name app --where region='eu'", "a\nb\n")
}
