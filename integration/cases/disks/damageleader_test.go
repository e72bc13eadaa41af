//go:build cases

package disks

import (
	"context"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/vfs"
)

// A leader loses both followers, writes messages that nobody confirms, and is
// killed; then a bit flips in its newest file. The other two replicas are whole and
// hold every confirmed message, so the stream must go on without an operator.
func TestDamage_leaderAhead(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	r := newDamagedStream(t, c.Nodes[0], "ahead")
	r.node = c.Leader(r.stream)
	r.publish(3, 100)
	harness.Must(t, c.AwaitLevel(r.stream))
	followers := c.Others(r.node)
	for _, n := range followers {
		n.Kill()
	}
	confirmed := r.sent
	file := r.files(".seg")[0]
	common := r.chunks(file)
	last := common[len(common)-1]
	r.publishUntil(func() bool { return r.proven(file) > last.lsn })
	r.node.Kill()
	r.checkpoint()
	harness.Must(t, harness.Flip(file, 8*(last.end-50)))

	c.Restart(r.node, followers[0])
	c.Restart(followers[1])
	r.node = c.Leader(r.stream)
	var lost []uint64
	for m := confirmed + 1; m <= r.sent; m++ {
		lost = append(lost, m)
	}
	r.publish(2, 100)
	r.wantAll(lost...)
	harness.Must(t, c.AwaitLevel(r.stream))
	harness.Must(t, c.SameReplicas())
}

// publishUntil publishes without waiting for confirms.
func (r *damagedStream) publishUntil(done func() bool) {
	r.t.Helper()
	conn := rig.Dial(r.t, r.node)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), rig.UsableWithin)
	defer cancel()
	pub, err := r.declare(ctx, conn)
	harness.Must(r.t, err)
	for tick := time.NewTicker(10 * time.Millisecond); !done(); {
		r.sent++
		harness.Must(r.t, pub.Send(r.sent, harness.AppendMessage(nil, 1, r.sent, 100)))
		harness.Must(r.t, pub.Flush())
		select {
		case <-ctx.Done():
			r.t.Fatalf("publish to %s: %v", r.stream, ctx.Err())
		case <-tick.C:
		}
	}
}

// proven returns the last chunk that the file itself marks as durable. The node may be writing to
// the file.
func (r *damagedStream) proven(file string) (synced chunk.LSN) {
	_ = offline.DumpFile(vfs.OS{}, file, r.incarnation(), func(d *offline.DumpedChunk) error {
		if d.Err == nil {
			synced = max(synced, d.Header.SyncedLSN)
		}
		return d.Err
	})
	return synced
}
