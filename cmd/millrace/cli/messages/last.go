package messages

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/client/position"
	"github.com/millrace/millrace/wire"
)

// span is a range of offsets that excludes its end.
type span struct{ from, to uint64 }

var errLate = errors.New("counting takes too long")

// startOfLast returns the offset at which the last n messages of a range begin. Offsets can have gaps, and
// the protocol counts no messages. So it reads backwards, in windows that double. It fails with errLate
// when late fires.
func startOfLast(ctx context.Context, conn *client.Conn, stream string, rest span, n uint64, late <-chan time.Time) (uint64, error) {
	for width := n; rest.to-rest.from > n; width = max(width, 2*width) {
		window := span{rest.to - min(width, rest.to-rest.from), rest.to}
		filled, err := readSpans(ctx, conn, stream, window, late)
		if err != nil {
			return 0, err
		}
		for _, s := range slices.Backward(filled) {
			if s.to-s.from >= n {
				return s.to - n, nil
			}
			n -= s.to - s.from
		}
		rest.to = window.from
		if len(filled) == 0 && width >= wideGap {
			if rest.to, err = startOfGap(ctx, conn, stream, rest, late); err != nil {
				return 0, err
			}
			width = n
		}
	}
	return rest.from, nil
}

// wideGap is the width from which an empty window is taken for the huge gap that a mirror leaves when it
// is promoted by force. Windows that double across such an offset gap would end by reading the whole
// stream.
const wideGap = 1 << 10

// startOfGap returns the offset after the last message of a range, by bisection.
func startOfGap(ctx context.Context, conn *client.Conn, stream string, rest span, late <-chan time.Time) (uint64, error) {
	for end := rest.to; rest.from < rest.to; {
		middle := rest.from + (rest.to-rest.from)/2
		var first span
		err := readChunks(ctx, conn, stream, span{middle, end}, late, func(s span) bool {
			first = s
			return s.to > middle
		})
		if err != nil {
			return 0, err
		}
		if first.to > middle && first.from < end {
			rest.from = min(first.to, end)
		} else {
			rest.to = middle
		}
	}
	return rest.from, nil
}

// readSpans returns the parts of a window that have messages.
func readSpans(ctx context.Context, conn *client.Conn, stream string, window span, late <-chan time.Time) ([]span, error) {
	var filled []span
	err := readChunks(ctx, conn, stream, window, late, func(s span) bool {
		s = span{max(s.from, window.from), min(s.to, window.to)}
		if last := len(filled) - 1; last >= 0 && filled[last].to == s.from {
			filled[last].to = s.to
		} else if s.from < s.to {
			filled = append(filled, s)
		}
		return s.to == window.to
	})
	if err != nil {
		return nil, err
	}
	return filled, nil
}

// progressEvery is how often readChunks asks how far the node has read. A bisection may wait for it dozens of times.
const progressEvery = 20 * time.Millisecond

// readChunks passes the offsets of each chunk from a window's start on to visit, until that returns true or the
// node has read past the window. No chunk shows the latter if the stream's newest messages are lost.
// visit runs on the connection's goroutine, and may still run after an error.
func readChunks(ctx context.Context, conn *client.Conn, stream string, window span, late <-chan time.Time, visit func(span) bool) error {
	var complete bool
	done := make(chan error, 2) // Deliver and Ended each send once at most
	consumer, err := conn.Subscribe(ctx, client.ConsumerConfig{
		Stream: stream, Offset: wire.FromOffset(window.from), SkipCRC: true,
		Ended: func(err error) { done <- err },
		Deliver: func(d *client.Delivery) {
			if !complete && visit(span{uint64(d.Header.BaseOffset), uint64(d.Header.Next())}) {
				complete = true
				done <- nil
			}
		},
	})
	if err != nil {
		return err
	}
	err = awaitRead(ctx, conn, stream, window.to, done, late)
	if errors.Is(err, client.ErrStreamUnavailable) { // another node may serve it
		err = &client.CodeError{Command: wire.KeySubscribe, Code: wire.CodeStreamNotAvailable}
	}
	return cmp.Or(consumer.Close(ctx), err)
}

// awaitRead waits for done, or until the connection's subscription has had all chunks below end.
func awaitRead(ctx context.Context, conn *client.Conn, stream string, end uint64, done <-chan error, late <-chan time.Time) error {
	for {
		select {
		case err := <-done:
			return err
		case <-late:
			return errLate
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(progressEvery):
			if stats, err := conn.Stats(ctx, stream); err != nil || position.ReadTo(stats) >= end {
				return err
			}
		}
	}
}
