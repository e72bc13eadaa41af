package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// checkpointReader finds checkpoints and baselines in the record. After a failover every activation needs one, so it goes on where
// the last search has ended, and a worker reads the record only once.
type checkpointReader struct {
	mu        wait.Mutex // guards what follows
	timeline  timeline   // of the record
	next      uint64
	found     map[checkpointKey]*relayCheckpoint
	baselines map[string]*relayBaseline // by successor
	names     map[string]bool           // of publishers
}

type checkpointKey struct {
	publisher string
	input     stamp
}

// newest returns the last checkpoint with a key, and its publisher's last baseline. Either may be nil.
func (c *checkpointReader) newest(ctx context.Context, record relayRecord, key checkpointKey) (checkpoint *relayCheckpoint, baseline *relayBaseline, err error) {
	err = c.search(ctx, record, func() {
		checkpoint = c.found[key]
		baseline = c.baselines[key.publisher]
	})
	return checkpoint, baseline, err
}

// publishers returns the publisher names that the record's messages show.
func (c *checkpointReader) publishers(ctx context.Context, record relayRecord) (names []string, err error) {
	err = c.search(ctx, record, func() { names = slices.Collect(maps.Keys(c.names)) })
	return names, err
}

// search calls pick once it has read the whole record. It reads up to a marker of its own, because a replica may lag.
func (c *checkpointReader) search(ctx context.Context, record relayRecord, pick func()) error {
	ctx, cancel := context.WithTimeout(ctx, timeoutDefault)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	marker := []byte("marker=" + rand.Text())
	if err := record.add(ctx, marker); err != nil {
		return err
	}
	if err := c.readUntil(ctx, record, marker); err != nil {
		return record.explain(err)
	}
	pick()
	return nil
}

func (c *checkpointReader) reset(on timeline) {
	c.timeline = on
	c.next = 0
	c.found = map[checkpointKey]*relayCheckpoint{}
	c.baselines = map[string]*relayBaseline{}
	c.names = map[string]bool{}
}

var errAtMarker = errors.New("the reader has found its marker")

func (c *checkpointReader) readUntil(ctx context.Context, record relayRecord, marker []byte) error {
	reading, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	seek := seeker{cfg: record.client.Config(), stream: record.stream, reads: true}
	conn, err := seek.connect(ctx, nil, func(ctx context.Context, conn *Conn) error {
		now, err := conn.timeline(ctx, record.stream)
		if err != nil {
			return err
		}
		if now != c.timeline || c.found == nil {
			c.reset(now)
		}
		_, err = conn.Subscribe(ctx, ConsumerConfig{Stream: record.stream, Offset: wire.FromOffset(c.next), Ended: stop, Deliver: func(d *Delivery) {
			if c.take(d, marker) {
				stop(errAtMarker)
			}
		}})
		return err
	})
	if err != nil {
		return err
	}
	<-reading.Done()
	conn.closeQuickly() // waits for a running Deliver
	if err := context.Cause(reading); !errors.Is(err, errAtMarker) {
		return err
	}
	return nil
}

// take notes a chunk's messages, and reports whether it has the marker.
func (c *checkpointReader) take(d *Delivery, marker []byte) (marked bool) {
	for record, err := range d.Records() {
		if err != nil {
			break // a missed checkpoint only makes a redo longer
		}
		c.next = uint64(record.Offset) + 1
		body := messageOf("", record).Body
		marked = marked || bytes.Equal(body, marker)
		c.note(body)
	}
	return marked
}

func (c *checkpointReader) note(body []byte) {
	if found := decodeCheckpoint(body); found != nil {
		c.found[checkpointKey{publisher: found.Publisher, input: found.Input}] = found
		c.names[found.Publisher] = true
	} else if baseline := decodeBaseline(body); baseline != nil {
		c.baselines[baseline.Successor] = baseline
		for name := range baseline.Earlier {
			c.names[name] = true
		}
	} else if name, _, found := bytes.Cut(body, []byte(fieldOutput+"=")); found { // release 0.7 writes no checkpoints
		c.names[string(name)] = true
	}
}
