//go:build cases

package cluster

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// first is the first delivery that a consumer got, with its timestamp.
type first struct{ from, to, at int64 }

// subscribed subscribes to a stream on a node, and hands over the first chunk.
func subscribed(c *rig.LoadedCluster, n *harness.Node, stream string, from wire.OffsetSpec, properties map[string]string) <-chan first {
	c.T.Helper()
	got := make(chan first, 1)
	conn := c.Dial(n)
	c.T.Cleanup(conn.Abort)
	_, err := conn.Subscribe(c.T.Context(), client.ConsumerConfig{
		Stream: stream, Offset: from, Properties: properties,
		Deliver: func(d *client.Delivery) {
			select {
			case got <- first{int64(d.Header.BaseOffset), int64(d.Header.Next()), int64(d.Header.Timestamp)}:
			default:
			}
		},
	})
	if err != nil {
		c.T.Fatalf("subscribe to %s on %s from %+v: %v", stream, n.Name, from, err)
	}
	return got
}

// lagging is a cluster with 1,000 messages on all nodes and 1,000 more that n3 does not
// have, since it is cut off from the stream's leader, or from all. between is a moment
// between the last 100 and those before.
func lagging(t *testing.T, fromAll bool) (c *rig.LoadedCluster, network *harness.Network, between int64) {
	t.Helper()
	cluster, network := harness.StartPartitionable(t, 3, "MILLRACE_STREAM__METADATA_WAIT=500ms")
	s := &rig.LoadedStream{Name: "orders", Ledger: harness.NewLedger()}
	c = &rig.LoadedCluster{T: t, Cluster: cluster, Streams: []*rig.LoadedStream{s}}
	n1, n2, n3 := cluster.Nodes[0], cluster.Nodes[1], cluster.Nodes[2]
	conn := c.Dial(n1)
	if err := conn.Create(t.Context(), s.Name, nil); err != nil {
		t.Fatal(err)
	}
	conn.Close()
	if cluster.Leader(s.Name) != n1 {
		c.Move(s, n1)
	}
	rig.Eventually(c.T, "n2 leads the metadata", func() bool {
		n1.Request("POST", "/api/v1/cluster/transfer?to="+n2.Name, nil)
		return cluster.MetaLeader() == n2
	})
	for producer := range uint32(10) {
		publishOrders(c, n1, producer+1, 100)
	}
	if err := cluster.AwaitLevel(s.Name); err != nil {
		t.Fatal(err)
	}
	network.CutBoth(n1, n3)
	if fromAll {
		network.CutBoth(n2, n3)
	}
	for producer := range uint32(9) {
		publishOrders(c, n1, producer+11, 100)
	}
	between = time.Now().UnixMilli() + 1
	rig.Eventually(c.T, "time goes by", func() bool { return time.Now().UnixMilli() > between })
	publishOrders(c, n1, 20, 100)
	return c, network, between
}

// wantFirst waits for the first chunk of each consumer, and checks that it holds the wanted offset.
func wantFirst(t *testing.T, readers map[string]<-chan first, at map[string]int64) {
	t.Helper()
	for what, got := range readers {
		select {
		case f := <-got:
			if f.from > at[what] || f.to <= at[what] {
				t.Errorf("V10: %s: the first chunk is %d to %d, and should hold %d", what, f.from, f.to-1, at[what])
			}
		case <-time.After(rig.UsableWithin):
			t.Errorf("V10: %s: nothing comes", what)
		}
	}
}

// Consumers subscribe on a node whose replica has not yet reached their start position. When it
// catches up, none of them gets earlier messages.
func TestLagging_readersKeepTheirPlace(t *testing.T) {
	t.Parallel()
	c, network, between := lagging(t, false)
	n1, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[2]
	at := wire.OffsetSpec{Type: wire.OffsetAt, Offset: 1950}
	readers := map[string]<-chan first{
		"offset": subscribed(c, n3, "orders", at, nil),
		"time":   subscribed(c, n3, "orders", wire.OffsetSpec{Type: wire.OffsetTimestamp, Timestamp: between}, nil),
		"last":   subscribed(c, n3, "orders", wire.OffsetSpec{Type: wire.OffsetLast}, nil),
		"next":   subscribed(c, n3, "orders", wire.OffsetSpec{Type: wire.OffsetNext}, nil),
		"member": subscribed(c, n3, "orders", at, map[string]string{"name": "group", "single-active-consumer": "true"}),
	}
	conn := c.Dial(n3)
	defer conn.Close()
	if stats, err := conn.Stats(t.Context(), "orders"); err != nil || stats["committed_offset"] != 1999 {
		t.Errorf("%sthe stream's stats are %v, %v", rig.IfAnswered("V12", err), stats, err)
	}
	if got, err := conn.ResolveOffset(t.Context(), "orders", at); err != nil || got < 1900 || got > 1950 {
		t.Errorf("%soffset 1950 is at %d, %v", rig.IfAnswered("V10", err), got, err)
	}
	network.Heal()
	publishOrders(c, n1, 21, 100)
	wantFirst(t, readers, map[string]int64{"offset": 1950, "time": 1900, "last": 1999, "next": 2000, "member": 1950})
}

// The same holds on a node that reaches no other node. That node also does not deny a stream that
// was created in the meantime.
func TestLagging_aloneWithoutTheOthers(t *testing.T) {
	t.Parallel()
	c, network, between := lagging(t, true)
	n3 := c.Cluster.Nodes[2]
	readers := map[string]<-chan first{
		"offset": subscribed(c, n3, "orders", wire.OffsetSpec{Type: wire.OffsetAt, Offset: 1950}, nil),
		"time":   subscribed(c, n3, "orders", wire.OffsetSpec{Type: wire.OffsetTimestamp, Timestamp: between}, nil),
		"held":   subscribed(c, n3, "orders", wire.OffsetSpec{Type: wire.OffsetAt, Offset: 950}, nil),
		"last":   subscribed(c, n3, "orders", wire.OffsetSpec{Type: wire.OffsetLast}, nil),
	}
	made := c.Dial(c.Cluster.Nodes[0])
	defer made.Close()
	// The answer waits for n3, which would send its consumers away if the cut lasted that long.
	created := make(chan error, 1)
	go func() { created <- made.Create(t.Context(), "meanwhile", nil) }()
	rig.Eventually(t, "the stream exists, and n3 has noticed the cut", func() bool {
		return c.Cluster.Nodes[0].Request("GET", "/api/v1/streams/%2F/meanwhile", nil).Status == 200 && n3.Request("GET", "/readyz", nil).Status == 503
	})
	conn := c.Dial(n3)
	defer conn.Close()
	for what, ask := range map[string]func(stream string) error{
		"metadata": func(stream string) error { _, err := conn.Leader(t.Context(), stream); return err },
		"stats":    func(stream string) error { _, err := conn.Stats(t.Context(), stream); return err },
		"publisher": func(stream string) error {
			_, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: stream})
			return err
		},
	} {
		if err := ask("meanwhile"); client.Code(err) != wire.CodeStreamNotAvailable {
			t.Errorf("%s of a stream that the node has not heard of: %v", what, err)
		}
	}
	network.Heal()
	harness.Must(t, <-created)
	wantFirst(t, readers, map[string]int64{"offset": 1950, "time": 1900, "held": 950, "last": 999})
}

// A node starts without its journal, or with an empty disk. Its replica knows no message until it
// hears from the leader. The node must not tell clients or operators that the stream is empty.
func TestLagging_unknownIsNotEmpty(t *testing.T) {
	t.Parallel()
	c, s := orders(t)
	n1, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[2]
	publishOrders(c, n1, 1, 1000)
	if err := c.Cluster.AwaitLevel(s.Name); err != nil {
		t.Fatal(err)
	}
	for _, gone := range []string{"journal", "."} {
		n3.Stop()
		if err := os.RemoveAll(filepath.Join(n3.DataDir, gone)); err != nil {
			t.Fatal(err)
		}
		ready, err := n3.Launch()
		if err != nil {
			t.Fatal(err)
		}
		started := make(chan error, 1)
		go func() { started <- ready() }()
		var answers, stats int
		for up := false; !up || !rig.Counts(n3)(c.Replicas(n1, s)); {
			select {
			case err := <-started:
				up = true
				if err != nil {
					t.Fatal(err)
				}
			default:
			}
			if conn, err := c.DialWithin(n3, time.Second); err == nil {
				stats, err := conn.Stats(t.Context(), s.Name)
				conn.Abort()
				answers++
				if err == nil && stats["committed_offset"] != 999 {
					t.Errorf("V12: without %s: clients are told %v", gone, stats)
				}
			}
			for _, query := range []string{"", "?node=" + n3.Name} {
				var told admin.Stream
				if gone == "." && query != "" {
					continue // that replica holds less indeed
				}
				if err := n3.Call("GET", "/api/v1/streams/%2F/orders"+query, nil, &told); err != nil || told.Unknown != "" {
					continue
				}
				stats++
				if told.Messages != 1000 || told.NextOffset != 1000 {
					t.Errorf("V12: without %s: operators are told of %d messages by %q, next offset %d", gone, told.Messages, query, told.NextOffset)
				}
			}
		}
		if answers == 0 || stats == 0 {
			t.Errorf("without %s: %d answers to clients, %d to operators", gone, answers, stats)
		}
	}
}
