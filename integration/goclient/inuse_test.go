package goclient

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// Consumers of every kind hang on two nodes while retention passes them, departed names overflow the cap,
// an operator expires offsets, and the leader dies. Only unused offsets go.
func TestOffsetsInUse_stay(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, withAMQP, "--tracking-grace=200ms", "--retention-interval=1s", "--tracking-stored-offsets=12")
	rig.Site{T: t, Node: cluster.Nodes[0]}.Run("stream create orders")
	harness.Must(t, cluster.AwaitFollowed("orders"))
	leader := cluster.Leader("orders")
	site := rig.Site{T: t, Node: cluster.Others(leader)[0]}
	publish := func() { site.Publish(t, "orders", harness.Messages(300, body)...) }
	publish()

	var used []string
	for i, n := range cluster.Others(leader) {
		name := func(kind string) string {
			used = append(used, fmt.Sprint(kind, i))
			site.Run("tracking set orders", used[len(used)-1], "1") // 0 would take a second entry, for a remembered start
			return used[len(used)-1]
		}
		openAMQP(t, n).consumeNext(name("amqp"))
		_, err := rig.Dial(t, n).Subscribe(t.Context(), client.ConsumerConfig{
			Stream: "orders", Offset: rig.FromFirst, Deliver: func(*client.Delivery) {}, Properties: map[string]string{"name": name("named")},
		})
		harness.Must(t, err)
		_, err = rig.Dial(t, n).QueryOffset(t.Context(), name("queried"), "orders")
		harness.Must(t, err)
		harness.Must(t, rig.Dial(t, n).StoreOffset(name("stored"), "orders", 1))
	}
	others := func() (count int) {
		t.Helper()
		var list []admin.TrackingEntry
		rig.Retry(t, time.Minute, func() error { return site.Call("GET", "/api/v1/streams/%2F/orders/tracking?kind=offset", nil, &list) })
		for _, name := range used {
			if !slices.ContainsFunc(list, func(r admin.TrackingEntry) bool { return r.Name == name }) {
				t.Fatalf("%s has lost its offset", name)
			}
		}
		return len(list) - len(used)
	}
	overflow := func(prefix string) {
		t.Helper()
		for i := range 14 {
			harness.Must(t, site.Call("PUT", fmt.Sprint("/api/v1/streams/%2F/orders/tracking/", prefix, i), admin.SetOffset{Offset: new(uint64(1))}, nil))
		}
		if count := others(); count != 4 {
			t.Fatalf("%d other names are left, want 4", count)
		}
	}
	age := func() bool {
		publish()
		site.Run("stream trim orders --all --yes")
		return others() == 0
	}

	overflow("a")
	if s := rig.GetJSON[admin.Stream](t, site.Node, "/api/v1/streams/%2F/orders"); s.Messages != 300 {
		t.Fatalf("%d of 300 messages are left", s.Messages)
	}
	expire := func() error {
		return site.Call("POST", "/api/v1/streams/%2F/orders/tracking/expire", admin.ExpireOffsets{OlderThanMS: 1}, nil)
	}
	rig.Eventually(t, "the unused names expire", func() bool { return expire() == nil && others() == 0 })

	leader.Kill()
	others()
	overflow("b")
	if err := expire(); err == nil || age() {
		t.Fatalf("offsets are deleted while a node is down: %v", err)
	}
	cluster.Restart(leader)
	rig.Eventually(t, "the stale names are evicted", age)
}

// A consumer that is connected to one partition keeps its offsets in all of them.
func TestOffsetsInUse_superStream(t *testing.T) {
	t.Parallel()
	site := rig.Site{T: t, Node: harness.Start(t)}
	site.Run("super create sales --partitions 2")
	site.Run("tracking set sales used first")
	site.Run("tracking set sales gone first")
	_, _ = site.Connect().QueryOffset(t.Context(), "used", "sales-0") // it has only a start
	rig.Eventually(t, "the unused name expires", func() bool {
		site.Run("tracking expire sales --older-than 1s --yes")
		return site.Call("GET", "/api/v1/streams/%2F/sales-1/tracking/gone", nil, nil) != nil
	})
	harness.Must(t, site.Call("GET", "/api/v1/streams/%2F/sales-1/tracking/used", nil, nil))
}

// After a reconnect, Python's client subscribes at its last offset, and mentions its name only with its next store.
func TestOffsetsInUse_resumedWithoutName(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, "--tracking-grace=200ms", "--retention-interval=1s", "--tracking-stored-offsets=6")
	rig.Site{T: t, Node: cluster.Nodes[0]}.Run("stream create orders")
	harness.Must(t, cluster.AwaitFollowed("orders"))
	site := rig.Site{T: t, Node: cluster.Others(cluster.Leader("orders"))[0]}
	site.Publish(t, "orders", harness.Messages(30, body)...)
	const path = "/api/v1/streams/%2F/orders/tracking/"
	set := func(name string, offset uint64) {
		harness.Must(t, site.Call("PUT", path+name, admin.SetOffset{Offset: &offset}, nil))
	}
	has := func(name string) bool { return site.Call("GET", path+name, nil, nil) == nil }
	subscribe := func(from wire.OffsetSpec) *client.Conn {
		conn := rig.Dial(t, site.Node)
		_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{Stream: "orders", Offset: from, Deliver: func(*client.Delivery) {}})
		harness.Must(t, err)
		return conn
	}
	evict := func(name string, step func()) {
		t.Helper()
		rig.Eventually(t, name+" is evicted", func() bool { step(); return !has(name) })
		if !has("app") {
			t.Fatalf("the connected consumer's offset is evicted with %s", name)
		}
	}
	age := func() {
		site.Publish(t, "orders", harness.Messages(1, body)...)
		site.Run("stream trim orders --all --yes")
	}
	set("app", 10)
	set("nearer", 14)
	conn := subscribe(wire.FromOffset(15))
	subscribe(client.Next()) // it resumes nothing, so it keeps nothing

	set("stale", 20)
	evict("stale", age)
	set("old", 20)
	evict("old", func() { harness.Must(t, site.Call("POST", path+"expire", admin.ExpireOffsets{OlderThanMS: 1}, nil)) })
	evict("surplus0", func() {
		for i := range 8 {
			set(fmt.Sprint("surplus", i), 0)
		}
	})
	harness.Must(t, conn.StoreOffset("app", "orders", 16))
	evict("nearer", age)
}
