package client

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

func TestPublish_afterAPartitionWasAdded(t *testing.T) {
	for name, row := range map[string]struct {
		options Options
		ownIDs  bool
		failure error // of an outbox, after the change
		follows bool
	}{
		"no name":                    {follows: true},
		"a name without ids":         {options: Options{Reference: "r"}, follows: true},
		"own ids":                    {options: Options{Reference: "r"}, ownIDs: true},
		"own ids after an outage":    {options: Options{Reference: "r"}, ownIDs: true, failure: ErrNoBroker},
		"own ids after a recreation": {options: Options{Reference: "r"}, ownIDs: true, failure: ErrStreamReplaced, follows: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			added := g.stream("all-2")
			c := g.client()
			c.options.Reference = row.options.Reference
			sent := 0
			publishFor := func(period time.Duration) {
				for began := time.Now(); time.Since(began) < period; time.Sleep(200 * time.Millisecond) {
					sent++
					m := Message{RoutingKey: strconv.Itoa(sent)}
					if row.ownIDs {
						m.PublishingID = uint64(sent)
					}
					if err := c.Publish(t.Context(), "all", m); err != nil {
						t.Fatalf("%s: %v", name, err)
					}
				}
			}
			publishFor(time.Second)
			g.answerTo(wire.KeyPartitions, func(s *fakeSession, q wire.Command) bool {
				s.send(&wire.PartitionsResponse{Correlation: q.(*wire.Partitions).Correlation, Code: wire.CodeOK, Streams: wire.StringsOf("all-0", "all-1", "all-2")})
				return true
			})
			if row.failure != nil {
				c.mu.Lock()
				c.forgetRoutes("all-0", row.failure)
				c.mu.Unlock()
			}
			publishFor(15 * time.Second)
			if got := len(added.from(First())); (got > 0) != row.follows {
				t.Errorf("%s: the new partition has %d chunks", name, got)
			}
		})
	}
}
