package integration

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// Clients publish, store and query on any of three nodes while a stream's leader is killed. Every
// confirmed message is there once and in order. All nodes give the same stored offsets, and know
// where each stream begins and ends. Declaring a reference on one node ends its publisher on
// another.
func TestCluster_clientsAnywhere(t *testing.T) {
	t.Parallel()
	c := rig.NewLoadedCluster(t)
	for _, s := range c.Streams {
		s.Traffic = harness.StartTrafficAnywhere(c.Cluster.Addrs(), s.Name, s.Ledger, 1, rig.StreamPublishers)
	}
	c.Flows()
	victim := c.Cluster.Leader(c.Streams[0].Name)
	c.LongestConfirmWait()
	// A busy machine may hold up replication for longer than the window of stored offsets. So that
	// window ends at a moment that later confirms have followed. The cases end it at the kill.
	replicated := time.Now()
	c.Flows()
	for _, s := range c.Streams {
		s.Traffic.Killed(replicated)
	}
	victim.Kill()
	c.Flows()
	confirmWait := c.LongestConfirmWait()
	t.Logf("FIGURE clients on any node: a leader killed by kill -9: longest gap %d ms", confirmWait.Milliseconds())
	c.Cluster.Restart(victim)
	for _, s := range c.Streams {
		c.Level(s)
	}
	sameOffsets(c, c.Streams[0].Name)
	placesAnywhere(c)
	fencesAcross(c)
	c.Finish()
}

// sameOffsets stores an offset through each node, and queries it on every node.
func sameOffsets(c *rig.LoadedCluster, stream string) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), rig.UsableWithin)
	defer cancel()
	for i, at := range c.Cluster.Nodes {
		conn := c.Dial(at)
		defer conn.Close()
		reference, value := fmt.Sprint("reader-", i), uint64(1000+i)
		if err := conn.StoreOffset(reference, stream, value); err != nil {
			c.T.Fatal(err)
		}
		if got, err := conn.QueryOffset(ctx, reference, stream); err != nil || got != value {
			c.T.Fatalf("node %s answers %d (%v) to who stored %d", at.Name, got, err, value)
		}
		for _, other := range c.Cluster.Others(at) {
			asking := c.Dial(other)
			defer asking.Close()
			if got, err := asking.QueryOffset(ctx, reference, stream); err != nil || got != value {
				c.T.Errorf("stored %d on %s; node %s answers %d (%v)", value, at.Name, other.Name, got, err)
			}
		}
	}
}

// placesAnywhere creates a stream with one replica. It asks every node where the stream begins and
// ends, and where a subscription would begin.
func placesAnywhere(c *rig.LoadedCluster) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), rig.UsableWithin)
	defer cancel()
	const stream, messages = "single", 30
	conn := c.Dial(c.Cluster.Nodes[0])
	defer conn.Close()
	if err := conn.Create(ctx, stream, map[string]string{"initial-cluster-size": "1"}); err != nil {
		c.T.Fatal(err)
	}
	confirmed := make(chan []uint64, messages)
	p, err := conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: stream, Confirmed: func(ids []uint64) { confirmed <- slices.Clone(ids) }})
	if err != nil {
		c.T.Fatal(err)
	}
	for id := range uint64(messages) {
		send(c, p, id)
	}
	for n := 0; n < messages; {
		select {
		case ids := <-confirmed:
			n += len(ids)
		case <-ctx.Done():
			c.T.Fatal("the publisher gets no confirm")
		}
	}
	for _, at := range c.Cluster.Nodes {
		asking := c.Dial(at)
		defer asking.Close()
		stats, err := asking.Stats(ctx, stream)
		if err != nil || stats["first_chunk_id"] != 0 || stats["committed_offset"] != messages-1 {
			c.T.Errorf("node %s answers %v (%v)", at.Name, stats, err)
		}
		for spec, want := range map[wire.OffsetSpec]uint64{
			{Type: wire.OffsetFirst}: 0, {Type: wire.OffsetNext}: messages, {Type: wire.OffsetLast}: uint64(stats["last_chunk_id"]),
			{Type: wire.OffsetTimestamp, Timestamp: time.Now().UnixMilli() + 1_000_000}: messages,
		} {
			if got, err := asking.ResolveOffset(ctx, stream, spec); err != nil || got != want {
				c.T.Errorf("node %s says that %+v is at %d (%v), want %d", at.Name, spec, got, err, want)
			}
		}
	}
}

// fencesAcross declares a reference on every node in turn.
func fencesAcross(c *rig.LoadedCluster) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(c.T.Context(), rig.UsableWithin)
	defer cancel()
	const stream = "fenced"
	conn := c.Dial(c.Cluster.Nodes[0])
	defer conn.Close()
	if err := conn.Create(ctx, stream, nil); err != nil {
		c.T.Fatal(err)
	}
	refused := make(chan wire.PublishingError, 10)
	var older *client.Publisher
	for i, at := range c.Cluster.Nodes {
		conn := c.Dial(at)
		defer conn.Close()
		confirmed := make(chan uint64, 10)
		p, err := conn.DeclarePublisher(ctx, client.PublisherConfig{
			Stream: stream, Reference: "r",
			Confirmed: func(ids []uint64) { confirmed <- ids[len(ids)-1] },
			Refused:   func(errs []wire.PublishingError) { refused <- errs[0] },
		})
		if err != nil {
			c.T.Fatalf("declare on %s: %v", at.Name, err)
		}
		if last := p.Last(); last != uint64(i) {
			c.T.Errorf("node %s says that %d was published last, want %d", at.Name, last, i)
		}
		if older != nil {
			send(c, older, uint64(i+1))
			select {
			case got := <-refused:
				if got.Code != wire.CodePublisherDoesNotExist {
					c.T.Errorf("the older publisher is refused with %s", got.Code)
				}
			case <-ctx.Done():
				c.T.Fatal("the older publisher is not refused")
			}
		}
		send(c, p, uint64(i+1))
		select {
		case <-confirmed:
		case <-ctx.Done():
			c.T.Fatalf("the publisher on %s gets no confirm", at.Name)
		}
		older = p
	}
}

func send(c *rig.LoadedCluster, p *client.Publisher, id uint64) {
	c.T.Helper()
	if err := p.Send(id, []byte("m")); err != nil {
		c.T.Fatal(err)
	}
	if err := p.Flush(); err != nil {
		c.T.Fatal(err)
	}
}
