package client

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// pipelineDepth is how many requests about partitions are on their way at once.
const pipelineDepth = 32

// askEach makes a request for each stream, without a round trip for each. It gives up at the first error.
func askEach[T any](ctx context.Context, streams []string, request func(ctx context.Context, stream string) (T, error)) ([]T, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make([]T, len(streams))
	var failure error
	var failing sync.Once
	var asking sync.WaitGroup
	for first := range min(pipelineDepth, len(streams)) {
		asking.Go(func() {
			for i := first; i < len(streams); i += pipelineDepth {
				var err error
				if answers[i], err = request(ctx, streams[i]); err != nil {
					failing.Do(func() { failure = err })
					cancel()
					return
				}
			}
		})
	}
	asking.Wait()
	return answers, failure
}

// sequences returns a publisher name's last id in each stream.
func (c *Client) sequences(ctx context.Context, timeout time.Duration, name string, streams []string) (ids []uint64, err error) {
	err = c.ask(ctx, timeout, func(conn *Conn) (err error) {
		ids, err = askEach(ctx, streams, func(ctx context.Context, stream string) (uint64, error) {
			id, err := conn.QuerySequence(ctx, name, stream)
			if err != nil {
				return 0, fmt.Errorf("read %q: %w", stream, err)
			}
			return id, nil
		})
		return err
	})
	return ids, err
}
