//go:build cases

package cluster

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Behind one address our client keeps its connection when the leader moves, and with a delay there are
// always frames on their way. No publisher or consumer may end, and each consumer gets every message.
func TestLeaderMoves_behindOneAddress(t *testing.T) {
	t.Parallel()
	c := harness.StartBehindBalancer(t, 3)
	c.Link.SetRoundTrip(10 * time.Millisecond)
	c.Nodes[0].Run(t, "stream", "create", "s").Want(0)
	ctx, stop := context.WithCancelCause(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop(nil)

	names := []string{"named", ""}
	var sent [2]atomic.Int64
	var got [2][2]atomic.Int64 // by consumer and publisher
	for i, name := range names {
		program, err := client.Open(ctx, client.Config{Addr: c.Front.Stream}, client.Options{Reference: name})
		harness.Must(t, err)
		t.Cleanup(func() { harness.Must(t, program.Close()) })
		running.Go(func() {
			for tick := time.Tick(3 * time.Millisecond); ctx.Err() == nil; <-tick {
				if _, err := program.Send(ctx, "s", client.Message{ID: fmt.Sprint(sent[i].Add(1)), Body: []byte{byte(i)}}); err != nil {
					stop(err)
				}
			}
		})
		running.Go(func() {
			stop(program.Consume(ctx, "s", name, func(_ context.Context, m client.Message) error {
				publisher := m.Body[0]
				n, _ := strconv.ParseInt(m.ID, 10, 64)
				last := got[i][publisher].Load()
				if resent := names[publisher] == "" && n <= last; n != last+1 && !resent {
					err := fmt.Errorf("M3: message %d of publisher %q follows %d", n, names[publisher], last)
					t.Error(err) // the context keeps only its first cause
					return err
				}
				got[i][publisher].Store(max(n, last))
				return nil
			}))
		})
	}
	flows := func(more int64) {
		for publisher := range sent {
			want := sent[publisher].Load() + more
			rig.Eventually(t, "M4: new messages reach both consumers", func() bool {
				harness.Must(t, context.Cause(ctx))
				return min(got[0][publisher].Load(), got[1][publisher].Load()) >= want
			})
		}
	}
	leader := c.Named(rig.GetJSON[admin.Stream](t, c.Nodes[0], "/api/v1/streams/%2F/s").Leader)
	for move := range 100 {
		flows(1)
		leader = c.Others(leader)[move%2]
		leader.Request("PUT", "/api/v1/streams/%2F/s/leader", admin.LeaderRequest{Node: leader.Name}).Want(t, 200)
	}
	flows(400) // outlasts the time after which a publisher believes in a takeover
}
