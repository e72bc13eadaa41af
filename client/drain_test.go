package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// One partition's handler hangs, and the other's ends the consumer.
func TestConsumeBatch_endsBesideAHungHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t)
		g.stream("all-1").append([]byte{0, 0, 0, 1, 'x'}, 1)
		release := make(chan error)
		end := g.consumeBatch(BatchOptions{}, func(_ context.Context, batch []Message) error {
			if batch[0].Stream == "all-0" {
				return <-release
			}
			time.Sleep(time.Second)
			return errHandled
		})
		g.expectJoins(5*time.Second, 2)
		hung, failed := <-g.members, <-g.members
		if !hung.connected() || failed.connected() {
			t.Error("the consumer must keep only the partition whose handler runs")
		}
		g.expectJoins(drainTimeoutDefault, 2)
		if hung.connected() {
			t.Error("the consumer keeps a partition after DrainTimeout")
		}
		release <- errHandled
		if log, err := end(); !errors.Is(err, errHandled) || !strings.Contains(log, errHandled.Error()) {
			t.Errorf("got %v, and the log:\n%s", err, log)
		}
	})
}
