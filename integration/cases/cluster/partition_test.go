//go:build cases

package cluster

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// These cuts need an exact order of events; `make torture` makes random ones. Proxies
// hold the traffic between three nodes, and clients reach every node all the time.

const (
	// cutFor is longer than the timeouts of links, gossip and raft.
	cutFor = 3 * time.Second
	// cutWaitMax is how long publishers may be without a confirm while a majority
	// is connected. It holds the time that clients lose with a leader that has
	// been cut off and does not know.
	cutWaitMax = 10 * time.Second
	// uncommittedMax is what a leader without a majority accepts (B7), and
	// uncommittedSlack what may be on its way when it begins to refuse.
	uncommittedMax   = 64 << 20
	uncommittedSlack = 8 << 20
)

// strayAllowance lets one connection have more unconfirmed than a leader without
// a majority accepts.
var strayAllowance = []string{"--stream-unconfirmed-bytes", "134217728"}

// cut tells the traffic that leaders may be lost from now on, and cuts.
func cut(c *rig.WatchedCluster, how func()) (at time.Time) {
	c.LongestConfirmWait()
	at = time.Now()
	for _, s := range c.Streams {
		s.Traffic.Cut(at)
	}
	how()
	return at
}

// heal ends the cut, and returns how soon all replicas follow again.
func heal(c *rig.WatchedCluster) time.Duration {
	c.T.Helper()
	c.Network.Heal()
	begin := time.Now()
	for _, s := range c.Streams {
		c.Level(s)
	}
	took := time.Since(begin)
	for _, s := range c.Streams {
		s.Traffic.Healed()
	}
	return took
}

// firstChunk subscribes on a node. The function that it returns waits for the first delivery.
func firstChunk(c *rig.WatchedCluster, s *rig.LoadedStream, n *harness.Node, from wire.OffsetSpec) func() chunk.Header {
	c.T.Helper()
	conn, first := c.Dial(n), make(chan chunk.Header, 1)
	var once sync.Once
	deliver := func(d *client.Delivery) { once.Do(func() { first <- d.Header }) }
	ended := make(chan error, 1)
	config := client.ConsumerConfig{Stream: s.Name, Offset: from, Deliver: deliver, Ended: func(err error) { ended <- err }}
	if _, err := conn.Subscribe(c.T.Context(), config); err != nil {
		c.T.Fatal(err)
	}
	return func() (h chunk.Header) {
		defer conn.Abort()
		select {
		case h = <-first:
		case err := <-ended:
			c.T.Fatalf("a subscription from %+v ended before its first chunk: %v", from, err)
		case <-time.After(rig.UsableWithin):
			c.T.Fatalf("V10: a subscriber got no chunk within %v", rig.UsableWithin)
		}
		return h
	}
}

// stray is a client that stays with the isolated leader. Its messages must never appear in the
// stream.
type stray struct {
	conn    *client.Conn
	pub     *client.Publisher
	declare func() error // pub anew
	next    uint64

	mu        sync.Mutex // guards all below
	confirmed uint64     // the highest id
	all       []uint64   // every id confirmed
	refused   []wire.PublishingError
	sentAway  bool          // the node has ended the publisher
	changed   chan struct{} // capacity 1
}

const (
	strayProducer = 99
	strayName     = "stray"
	strayBytes    = 64 << 10
)

func startStray(c *rig.WatchedCluster, s *rig.LoadedStream, leader *harness.Node) *stray {
	c.T.Helper()
	y := &stray{conn: c.Dial(leader), changed: make(chan struct{}, 1)}
	c.T.Cleanup(y.conn.Abort)
	note := func() {
		select {
		case y.changed <- struct{}{}:
		default:
		}
	}
	y.declare = func() (err error) {
		y.pub, err = y.conn.DeclarePublisher(c.T.Context(), client.PublisherConfig{
			Stream: s.Name, Reference: strayName, FrameMessages: 4,
			Confirmed: func(ids []uint64) {
				y.mu.Lock()
				defer y.mu.Unlock()
				y.confirmed = max(y.confirmed, slices.Max(ids))
				y.all = append(y.all, ids...)
				note()
			},
			Refused: func(refused []wire.PublishingError) {
				y.mu.Lock()
				defer y.mu.Unlock()
				y.refused = append(y.refused, refused...)
				note()
			},
			Ended: func(err error) {
				y.mu.Lock()
				defer y.mu.Unlock()
				y.sentAway = errors.Is(err, client.ErrStreamUnavailable)
				note()
			},
		})
		return err
	}
	if err := y.declare(); err != nil {
		c.T.Fatal(err)
	}
	return y
}

// send publishes the given number of bytes.
func (y *stray) send(c *rig.WatchedCluster, s *rig.LoadedStream, bytes int) {
	c.T.Helper()
	for range bytes / strayBytes {
		y.next++
		s.Ledger.Sent(strayProducer, y.next)
		if err := y.pub.Send(y.next, harness.AppendMessage(nil, strayProducer, y.next, strayBytes)); err != nil {
			y.ended(c, err)
			return
		}
	}
	if err := y.pub.Flush(); err != nil {
		y.ended(c, err)
	}
}

// ended checks that a publisher has ended because the node can't take its messages.
func (y *stray) ended(c *rig.WatchedCluster, err error) {
	c.T.Helper()
	if !errors.Is(err, client.ErrStreamUnavailable) {
		c.T.Fatal(err)
	}
}

// firstRefused waits until the node ends the publisher, and returns the first id that it refused.
// That happens at its bound. On a busy machine the node may notice the cut first, and refuse none.
func (y *stray) firstRefused(c *rig.WatchedCluster) uint64 {
	c.T.Helper()
	y.await(c, "the end of a publisher without a majority", func() bool { return y.sentAway })
	y.mu.Lock()
	defer y.mu.Unlock()
	if len(y.refused) == 0 {
		return y.next
	}
	if code := y.refused[0].Code; code != wire.CodeStreamNotAvailable {
		c.T.Errorf("it refuses with code %d, not %d", code, wire.CodeStreamNotAvailable)
	}
	return y.refused[0].ID
}

// await waits for the wanted answer.
func (y *stray) await(c *rig.WatchedCluster, what string, wanted func() bool) {
	c.T.Helper()
	deadline := time.After(rig.UsableWithin)
	for {
		y.mu.Lock()
		done := wanted()
		y.mu.Unlock()
		if done {
			return
		}
		select {
		case <-y.changed:
		case <-deadline:
			c.T.Fatalf("%s: not within %v", what, rig.UsableWithin)
		}
	}
}

const strayOffset = 7

// settled publishes a few confirmed messages and stores an offset. These must survive.
func (y *stray) settled(c *rig.WatchedCluster, s *rig.LoadedStream) {
	c.T.Helper()
	y.send(c, s, 4*strayBytes)
	y.await(c, "confirm of a stray's first messages", func() bool { return y.confirmed == y.next })
	for id := range y.next {
		s.Ledger.Confirmed(strayProducer, id+1)
	}
	if err := y.conn.StoreOffset(strayName, s.Name, strayOffset); err != nil {
		c.T.Fatal(err)
	}
	if got, err := y.conn.QueryOffset(c.T.Context(), strayName, s.Name); err != nil || got != strayOffset {
		c.T.Fatalf("%sthe stray's offset is %d, %v", rig.IfAnswered("V13", err), got, err)
	}
	// An offset survives its leader after StoreWindow. A busy machine gets five times as long.
	pass(5 * harness.StoreWindow)
}

// pass sleeps. Use it only where the time itself is the promise or the fault, so that no condition
// can replace it.
func pass(d time.Duration) { <-time.After(d) }

// lasts keeps a cut until cutFor has passed. The length is part of the fault, so the cut must not
// end when its effects show.
func lasts(at time.Time) { pass(time.Until(at.Add(cutFor))) }

// cutMinority isolates a stream's leader. The leader accepts messages up to its bound and confirms
// none. Its uncommitted messages are later truncated.
func cutMinority(c *rig.WatchedCluster) {
	s := c.Streams[0]
	leader := c.Cluster.Leader(s.Name)
	y := startStray(c, s, leader)
	y.settled(c, s)
	kept := y.next
	at := cut(c, func() {
		for _, n := range c.Cluster.Others(leader) {
			c.Network.CutBoth(leader, n)
		}
	})
	y.send(c, s, uncommittedMax+uncommittedSlack)
	if err := y.conn.StoreOffset(strayName, s.Name, kept+1_000); err != nil {
		c.T.Fatal(err)
	}
	first := y.firstRefused(c)
	refusedAfter := time.Since(at)
	c.Flows()
	confirmWait := c.LongestConfirmWait()
	lasts(at)
	y.mu.Lock()
	if y.confirmed != kept {
		c.T.Errorf("I10: a leader without a majority confirmed %d messages", y.confirmed-kept)
	}
	accepted := (first - kept - 1) * strayBytes
	y.mu.Unlock()
	if accepted > uncommittedMax+uncommittedSlack/2 {
		c.T.Errorf("it accepted %d bytes that nobody else had", accepted)
	}
	asker := c.Dial(leader)
	defer asker.Close()
	rig.Eventually(c.T, "the node names no leader, and so keeps a new consumer", func() bool {
		_, err := asker.Leader(c.T.Context(), s.Name)
		return errors.Is(err, client.ErrNoLeader)
	})
	awaitFirst := firstChunk(c, s, leader, wire.OffsetSpec{Type: wire.OffsetNext})
	back := heal(c)
	start := awaitFirst()
	if before := firstChunk(c, s, leader, wire.FromOffset(uint64(start.BaseOffset-1)))(); before.Epoch == start.Epoch {
		c.T.Errorf("V10: a subscriber of the deposed leader starts at offset %d, and misses the new leader's first messages", start.BaseOffset)
	}
	y.conn.Abort()
	conn := c.Dial(c.Cluster.Leader(s.Name))
	defer conn.Close()
	if got, err := conn.QuerySequence(c.T.Context(), strayName, s.Name); err != nil || got != kept {
		c.T.Errorf("%sthe stray's sequence is %d (%v), not %d, the last confirmed", rig.IfAnswered("V15", err), got, err, kept)
	}
	if got, err := conn.QueryOffset(c.T.Context(), strayName, s.Name); err != nil || got != strayOffset {
		c.T.Errorf("%sthe stray's offset is %d (%v), not %d as before the cut", rig.IfAnswered("V13", err), got, err, strayOffset)
	}
	c.T.Logf("FIGURE %s: a stream's leader in the minority took %d MiB in %d ms, refused the rest and confirmed nothing; %d ms after healing it had taken all back, tracking too; others' longest gap %d ms",
		c.T.Name(), accepted>>20, refusedAfter.Milliseconds(), back.Milliseconds(), confirmWait.Milliseconds())
}

// cutApart cuts all nodes from each other, so no leader is elected, and the old leader continues
// after the cut. A publisher whose messages were refused continues, and then sends them again.
// Every confirmed message must be in the stream.
func cutApart(c *rig.WatchedCluster) {
	s := c.Streams[0]
	leader := c.Cluster.Leader(s.Name)
	y := startStray(c, s, leader)
	y.settled(c, s)
	at := cut(c, func() {
		for i, n := range c.Cluster.Nodes {
			for _, other := range c.Cluster.Nodes[i+1:] {
				c.Network.CutBoth(n, other)
			}
		}
	})
	y.send(c, s, uncommittedMax+uncommittedSlack)
	y.firstRefused(c)
	back := heal(c)
	c.Flows() // no replica got ahead during the cut, so they are level before the leader works again
	y.next++
	s.Ledger.Sent(strayProducer, y.next)
	rig.Retry(c.T, rig.UsableWithin, y.declare)
	from := y.pub.Last() + 1
	for id := from; id <= y.next; id++ {
		if err := y.pub.Send(id, harness.AppendMessage(nil, strayProducer, id, strayBytes)); err != nil {
			c.T.Fatal(err)
		}
	}
	if err := y.pub.Flush(); err != nil {
		c.T.Fatal(err)
	}
	y.await(c, "confirms of what was sent again", func() bool { return slices.Contains(y.all, y.next) && slices.Contains(y.all, from) })
	y.mu.Lock()
	for _, id := range y.all {
		s.Ledger.Confirmed(strayProducer, id)
	}
	y.mu.Unlock()
	c.T.Logf("all apart for %d ms, level %d ms after; sent again from %d of %d", time.Since(at).Milliseconds(), back.Milliseconds(), from, y.next)
}

// cutLate delays one node's frames to a stream's leader for just under the link's timeout.
// Meanwhile the leadership moves away and back. A store that was sent in the first epoch must not
// overwrite, in the third, what the client stored in the second.
func cutLate(c *rig.WatchedCluster) {
	s := c.Streams[0]
	meta := c.Cluster.MetaLeader()
	others := c.Cluster.Others(meta)
	leader, asked := others[0], others[1]
	c.Move(s, leader)
	conn := c.Dial(asked)
	defer conn.Close()
	store := func(offset uint64) {
		if err := conn.StoreOffset(strayName, s.Name, offset); err != nil {
			c.T.Fatal(err)
		}
	}
	wantStored := func(at *client.Conn, want uint64) {
		if got, err := at.QueryOffset(c.T.Context(), strayName, s.Name); err != nil || got != want {
			c.T.Errorf("%sthe offset is %d (%v), and %d was stored last", rig.IfAnswered("V13", err), got, err, want)
		}
	}
	follow := func(n *harness.Node) {
		c.Move(s, n)
		rig.Eventually(c.T, "the asked node knows its leader", func() bool {
			addr, err := conn.Leader(c.T.Context(), s.Name)
			return err == nil && addr == n.Stream
		})
	}
	follow(leader)
	store(100)
	wantStored(conn, 100)
	at := cut(c, func() { c.Network.Cut(asked, leader) })
	store(500)
	follow(meta)
	store(50)
	wantStored(conn, 50)
	follow(leader)
	held := time.Since(at)
	back := heal(c)
	wantStored(conn, 50) // behind what was held, on the same link
	other := c.Dial(meta)
	defer other.Close()
	wantStored(other, 50)
	reportCut(c, fmt.Sprintf("a store held for %d ms while leadership went there and back", held.Milliseconds()), c.LongestConfirmWait(), back)
}

func reportCut(c *rig.WatchedCluster, what string, confirmWait, back time.Duration) {
	c.T.Helper()
	c.T.Logf("FIGURE %s: %s: longest gap %d ms, all follow %d ms after healing", c.T.Name(), what, confirmWait.Milliseconds(), back.Milliseconds())
	if confirmWait > cutWaitMax {
		c.T.Errorf("the longest gap is %v", confirmWait)
	}
}

// Consumers read on every node while the network is cut, and nothing that they saw vanishes or
// changes. After the cut, no node answers a sequence or an offset that only a minority had. A store
// that the network delayed undoes no later store.
func TestPartition(t *testing.T) {
	// Not parallel: it checks the publishers' longest gap.
	for name, cut := range map[string]func(*rig.WatchedCluster){"minority": cutMinority, "late": cutLate, "apart": cutApart} {
		t.Run(name, func(t *testing.T) {
			if name != "minority" { // the torture and the simulator make such cuts for every change
				harness.LongCase(t)
			}
			cluster, network := harness.StartPartitionable(t, 3, strayAllowance...)
			c := rig.NewWatchedCluster(t, cluster, network)
			cut(c)
			c.Judge()
		})
	}
}
