package client

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// The first four messages take a second each, and the others no time.
func TestConsumeBatch_sizeFollowsHandlerTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.stream("all-0").appendRun(bytes.Repeat([]byte{0, 0, 0, 1, 'x'}, 25), 25, 25)
		var sizes []int
		end := g.consumeBatch(BatchOptions{Size: 8, Linger: time.Hour, HandlerTimeout: 3 * time.Second}, func(_ context.Context, batch []Message) error {
			sizes = append(sizes, len(batch))
			if batch[0].Offset < 4 {
				time.Sleep(time.Duration(min(len(batch), 4)) * time.Second)
			}
			return nil
		})
		time.Sleep(time.Minute)
		_, _ = end() // the group stores no offsets
		if !slices.Equal(sizes, []int{8, 4, 2, 2, 2, 4, 8, 8}) {
			t.Errorf("the sizes are %v", sizes)
		}
	})
}
