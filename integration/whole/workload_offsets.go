package whole

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// bookmark is a consumer that stores after each message, and remembers nothing from one connection to the next.
// It checks each answer of the broker against I16 and V13.
type bookmark struct {
	progress

	storesMu sync.Mutex // guards all below
	stores   []uint64   // the positions that it has stored, in order; the first is 0
	kept     []keptStore
	// retainedFrom was the stream's first offset soon after the last recovery. A rewind to an older store ends at the
	// first offset of its own time, which is no higher.
	retainedFrom uint64
}

// keptStore says that a calm cluster had a store at some time. No later answer may be older.
type keptStore struct {
	index int // in stores
	at    time.Time
}

// reference is long, so that the stored offsets would push messages out if they counted towards the stream's limit.
func (b *bookmark) reference() string { return b.name + strings.Repeat(".", 240) }

// consume ends with its connections, and the service starts it again.
func (b *bookmark) consume(in *instance) error {
	config := in.config(in.life, in.machine)
	config.Heartbeat = 3 * time.Second
	in.random.Shuffle(len(config.Addrs), func(i, j int) { config.Addrs[i], config.Addrs[j] = config.Addrs[j], config.Addrs[i] })
	if tracker, err := client.Dial(in.signaled, config); err == nil { // any node forwards stores
		defer tracker.Abort()
		_ = b.follow(in, config, tracker) // M4 notices a consumer that keeps failing
	}
	return nil
}

func (b *bookmark) follow(in *instance, config client.Config, tracker *client.Conn) error {
	next, err := b.query(in, tracker, time.Time{})
	if err != nil {
		return err
	}
	reader, err := client.DialLeader(in.signaled, config, b.flow.name)
	if err != nil {
		return err
	}
	defer reader.Abort()
	const credit = 10
	chunks := make(chan []entry, credit)
	ctx, end := context.WithCancelCause(in.signaled)
	defer end(nil)
	subscription, err := reader.Subscribe(ctx, client.ConsumerConfig{
		Stream: b.flow.name, Offset: wire.FromOffset(next), Credit: credit, ManualCredit: true, Ended: end,
		Deliver: func(d *client.Delivery) { chunks <- entriesOf(d) },
	})
	if err != nil {
		return err
	}
	in.events.add("resumes", 1)
	var stored time.Time
	for err == nil {
		select {
		case entries := <-chunks:
			b.checkLog(in, stored) // this chunk's trailer may have the last store
			for _, e := range entries {
				stored = time.Now()
				b.note(in, e.number, location{b.flow.name, e.offset})
				b.store(in, tracker, e.offset+1)
			}
			if subscription.Credit(1); len(entries) > 0 {
				_, err = b.query(in, tracker, stored)
			}
		case <-ctx.Done():
			if replays := in.random.IntN(4) == 0; replays && in.life.Err() == nil { // a store may also lower an offset
				b.store(in, tracker, next)
				_, err = b.query(in, tracker, time.Now())
			}
			return err
		}
	}
	return err
}

func (b *bookmark) store(in *instance, c *client.Conn, next uint64) {
	b.storesMu.Lock()
	b.stores = append(b.stores, next)
	b.storesMu.Unlock()
	_ = c.StorePosition(b.reference(), b.flow.name, next) // the next query fails too
}

// query returns the broker's position. stored is the time of this connection's last store, or zero.
func (b *bookmark) query(in *instance, c *client.Conn, stored time.Time) (uint64, error) {
	asked := time.Now()
	next, _, err := c.QueryPosition(in.life, b.reference(), b.flow.name)
	if err != nil {
		return 0, err
	}
	b.storesMu.Lock()
	defer b.storesMu.Unlock()
	oldest := 0
	if in.calm.since(stored) {
		oldest = len(b.stores) - 1
	} else if len(b.kept) > 0 {
		oldest = b.kept[len(b.kept)-1].index
	}
	switch i := slices.Index(b.stores[oldest:], next); {
	case i < 0 && b.stores[oldest] < next && next <= b.retainedFrom:
	case i < 0:
		in.fail("M4: the broker lets %s resume at %d, which is none of its last %d stores, from %d to %d", b.name, next, len(b.stores)-oldest, b.stores[oldest], b.stores[len(b.stores)-1])
	case in.calm.since(asked):
		b.kept = append(b.kept, keptStore{index: oldest + i, at: time.Now()})
	}
	return next, nil
}

// checkLog compares the last store with what a calm leader has written, or is about to write. Queries get a cached
// value, so they show a wrong one only if the leader changes before the next store.
func (b *bookmark) checkLog(in *instance, stored time.Time) {
	if !in.calm.since(stored) {
		return
	}
	b.storesMu.Lock()
	want := tracking.Before(chunk.Offset(b.stores[len(b.stores)-1]))
	b.storesMu.Unlock()
	for _, n := range *in.calm.nodes.Load() {
		parts := n.AdminParts()
		s, exists := parts.Cluster.View().Stream(in.vhost, b.flow.name)
		if !exists || !parts.Replicas.Running.Leads(s.Incarnation) {
			continue
		}
		replica, runs := parts.Replicas.Running.Replica(s.Incarnation)
		if !runs {
			continue
		}
		tracked, err := replication.Await(in.life, replica.BeginTracked)
		if err != nil || !in.calm.since(stored) {
			return
		}
		for _, o := range tracked.Offsets {
			if o.Name == b.reference() && o.Offset != want {
				in.fail("M4: %s has stored %d, and the leader's log says %d", b.name, want, o.Offset)
			}
		}
	}
}

// recovered notes what a recovery has left of the stream.
func (b *bookmark) recovered(log storedLog) {
	b.storesMu.Lock()
	defer b.storesMu.Unlock()
	if len(log.entries) > 0 {
		b.retainedFrom = log.entries[0].offset
	}
}

// mayFallBackTo allows the loss of the stores after a time.
func (b *bookmark) mayFallBackTo(t time.Time) {
	b.storesMu.Lock()
	defer b.storesMu.Unlock()
	b.kept = slices.DeleteFunc(b.kept, func(k keptStore) bool { return k.at.After(t) })
}
