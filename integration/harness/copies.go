package harness

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// Copy summarises one replica's messages, read from its files or through a client. It has a Line
// for each user chunk.
type Copy struct {
	// Where describes the source, for error messages.
	Where       string
	First, Next chunk.Offset
	Chunks      []Line
	// Problem holds the errors found without comparing it to other copies.
	Problem error
	// wrong is set if the copy has a gap or an altered chunk, which no second reading excuses.
	wrong bool
}

// Line summarises a user chunk. It has every field that the running digest covers, so equal lines
// mean equal messages.
type Line struct {
	Base    chunk.Offset
	Records uint32
	Time    chunk.Timestamp
	Epoch   chunk.Epoch
	CRC     uint32 // of the data; the reader has verified it
}

func newCopy(where string, first chunk.Offset) Copy {
	return Copy{Where: where, First: first, Next: first}
}

// add appends the next user chunk and checks that no offset is missing, apart from a stated hole.
func (c *Copy) add(h *chunk.Header) {
	if h.Start() != c.Next {
		c.fail("V10: a chunk begins at offset %d where %d is due", h.Start(), c.Next)
		c.wrong = true
	}
	c.Chunks = append(c.Chunks, Line{h.BaseOffset, h.Records, h.Timestamp, h.Epoch, h.DataCRC})
	c.Next = h.Next()
}

func (c *Copy) fail(format string, args ...any) {
	c.Problem = errors.Join(c.Problem, fmt.Errorf(c.Where+": "+format, args...))
}

// from are the chunks that begin at an offset or above.
func (c *Copy) from(o chunk.Offset) []Line {
	for i := range c.Chunks {
		if c.Chunks[i].Base >= o {
			return c.Chunks[i:]
		}
	}
	return nil
}

// SameMessages compares two copies. Their first offsets may differ, so it starts at the higher one.
func (c *Copy) SameMessages(other *Copy) error {
	if c.Next != other.Next {
		return fmt.Errorf("V17: replicas differ in their ends: offset %d %s, %d %s", c.Next, c.Where, other.Next, other.Where)
	}
	first := max(c.First, other.First)
	a := c.from(first)
	b := other.from(first)
	for i := range max(len(a), len(b)) {
		switch {
		case i >= len(a):
			return fmt.Errorf("V17: replicas differ: %s lacks chunk %+v, which is %s", c.Where, b[i], other.Where)
		case i >= len(b):
			return fmt.Errorf("V17: replicas differ: %s lacks chunk %+v, which is %s", other.Where, a[i], c.Where)
		case a[i] != b[i]:
			return fmt.Errorf("V17: replicas differ in a chunk: %+v %s, %+v %s", a[i], c.Where, b[i], other.Where)
		}
	}
	return nil
}

// ReadCopy reads the offsets [first, next) from a node's own replica through a client. The Copy has
// a Problem if the node keeps relaying another node's replica.
func (n *Node) ReadCopy(stream string, first, next uint64) Copy {
	return n.ReadCopyWithin(stream, first, next, time.Minute)
}

// ReadCopyWithin is ReadCopy with a bound on how long it may take.
func (n *Node) ReadCopyWithin(stream string, first, next uint64, timeout time.Duration) Copy {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	// A node returns to its own replica once it hears that this has caught up.
	for until := time.Now().Add(timeout / 2); ; time.Sleep(100 * time.Millisecond) {
		if c := n.readCopy(ctx, stream, first, next); c.wrong || !errors.Is(c.Problem, ErrRelayed) || time.Now().After(until) {
			return c
		}
	}
}

// ErrRelayed says that a node has served a reader from another node's replica.
var ErrRelayed = errors.New("the node relays another node's replica")

// checkSource fails unless the node's consumers of a stream read its own replica. They share one source.
func (n *Node) checkSource(stream string) error {
	var consumers admin.Across[admin.Consumer]
	if err := n.Call("GET", "/api/v1/consumers?node="+n.Name, nil, &consumers); err != nil {
		return err
	}
	for _, c := range consumers.Items {
		if c.VHost == "/" && c.Stream == stream && c.Source != n.Name && c.Source != "" { // releases without the relay name none
			return fmt.Errorf("%w: that of %s", ErrRelayed, c.Source)
		}
	}
	return nil
}

func (n *Node) readCopy(ctx context.Context, stream string, first, next uint64) Copy {
	c := newCopy(fmt.Sprintf("as readers of node %s see it", n.Name), chunk.Offset(first))
	if first == next {
		return c
	}
	conn, err := client.Dial(ctx, client.Config{Addr: n.Stream, Name: "checker"})
	if err != nil {
		c.fail("dial: %w", err)
		return c
	}
	defer conn.Abort()
	done := make(chan error, 1)
	end := func(err error) {
		select {
		case done <- err:
		default:
		}
	}
	_, err = conn.Subscribe(ctx, client.ConsumerConfig{
		Stream: stream, Offset: wire.FromOffset(first), StoredChunks: true, Ended: end, // CRCs are checked by the client
		Deliver: func(d *client.Delivery) {
			if len(c.Chunks) == 0 { // retention may have advanced the start
				c.First = d.Header.BaseOffset
				c.Next = d.Header.BaseOffset
			}
			h := d.Header
			if h.BaseOffset > c.Next && h.BaseOffset >= chunk.HoleEndMin { // a reader is not told of a hole, but the disks must state it
				h.Hole = h.BaseOffset - c.Next
			}
			c.add(&h)
			if uint64(c.Next) >= next {
				end(nil)
			}
		},
	})
	var source error
	if err == nil {
		source = n.checkSource(stream)
		select {
		case err = <-done:
		case <-conn.Done():
			err = conn.Err()
		case <-ctx.Done():
			err = ctx.Err()
		}
		err = ReadFailure(err)
	}
	if err == nil && source == nil {
		source = n.checkSource(stream)
	}
	conn.Abort() // from here on nothing is delivered any more
	if source != nil {
		c.fail("%w", source)
	}
	if err != nil {
		c.fail("reading ended at offset %d of %d: %w", c.Next, next, err)
		c.wrong = c.wrong || isAltered(err)
	}
	return c
}
