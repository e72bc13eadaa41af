package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// establishedEvicted records the offset of a consumer that has lost it to the cap, so that an operator can set it again.
func (s *storage) establishedEvicted(stream chunk.Incarnation, v tracking.Victim) {
	s.metadata.tell(func(c *cluster.Cluster) {
		entry, ok := c.View().Incarnation(stream)
		if !ok {
			return
		}
		consumerName, isStart := tracking.ConsumerOf(v.Name)
		position := tracking.Position{Offset: v.Offset, Stored: !isStart, Start: v.Offset, Remembered: isStart}
		s.log.Warn("the offset of a consumer that had run for long is evicted for a new name (tracking.stored_offsets)",
			"stream", entry.Name, "vhost", entry.VHost, "reference", consumerName, "next_offset", tracking.After(v.Offset))
		details := fmt.Sprintf("reference %s%s; last used at %s", catalog.Quoted(consumerName),
			position.AuditText(), time.UnixMilli(int64(v.Use.Last)).UTC().Format(time.RFC3339))
		s.evictions.add(c, catalog.AuditEntry{Class: catalog.SettingEvent, Action: "evicted a stored offset of stream", VHost: entry.VHost, Name: entry.Name, Details: details})
	})
}

// evictionRecorder writes evictions to the audit log one after the other, because a replica's event loop can't wait for the metadata.
type evictionRecorder struct {
	mu      sync.Mutex
	waiting []catalog.AuditEntry // the first one is being written
}

// add drops an entry if more are waiting than the audit log keeps.
func (r *evictionRecorder) add(c *cluster.Cluster, entry catalog.AuditEntry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.waiting) < catalog.EventsMax {
		r.waiting = append(r.waiting, entry)
	}
	if len(r.waiting) == 1 {
		go r.run(c, entry)
	}
}

func (r *evictionRecorder) run(c *cluster.Cluster, entry catalog.AuditEntry) {
	ctx := actor.With(context.Background(), catalog.Actor{User: "(tracking.stored_offsets)", Node: string(c.Node())})
	for more := true; more; entry, more = r.next() {
		c.Record(ctx, entry)
	}
}

func (r *evictionRecorder) next() (_ catalog.AuditEntry, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waiting = r.waiting[1:]; len(r.waiting) == 0 {
		return catalog.AuditEntry{}, false
	}
	return r.waiting[0], true
}
