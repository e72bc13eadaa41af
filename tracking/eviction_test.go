package tracking

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// Bursts of new names reach the log in deltas, snapshots and the barrier of a follower that takes over. Every
// replica keeps the subscribed names, even if the bursts' names are in weaker use.
func TestProtect_keepsNamesInUse(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		caps := Caps{Offsets: 2 + r.IntN(12)}
		l := newTestLog(t, caps)
		uses := Uses{}
		values := make([]chunk.Offset, 1+r.IntN(caps.Offsets-1))
		for i := range values {
			uses.Add(fmt.Sprint("used", i), Subscribed)
			l.store(fmt.Sprint("used", i), 0)
		}
		for range 60 {
			l.pending.Protect(l.state, func(name string) Use { return uses[name] }, func() {
				i := r.IntN(len(values))
				values[i] += chunk.Offset(r.IntN(2))
				l.store(fmt.Sprint("used", i), values[i])
				for range r.IntN(2 * caps.Offsets) {
					name := fmt.Sprint("other", r.IntN(50))
					uses[name] = Use(r.IntN(2))
					l.store(name, chunk.Offset(r.IntN(3)))
				}
			})
			switch r.IntN(4) {
			case 0:
				l.delta()
			case 1:
				l.snapshot(0, 0)
			case 2:
				follower := NewPending(caps)
				follower.Merge(l.pending.AppendSince(nil, 0))
				l.barrier(l.state.Last().Epoch+1, follower.ForBarrier(l.state, l.state.Last())...)
			default:
				continue
			}
			replica := fold(t, caps, l.records)
			for i, want := range values {
				if got, ok := replica.Offset(fmt.Append(nil, "used", i)); !ok || got.Offset != want {
					t.Fatalf("seed %d: used%d has %d (%v), want %d", seed, i, got.Offset, ok, want)
				}
			}
		}
	}
}
