package admin

import (
	"cmp"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
)

// Cleaning describes the compaction by key of one replica.
type Cleaning struct {
	// DirtyBytes are those that no round has read yet, and DirtyAgeMS is the age of the oldest.
	DirtyBytes uint64 `json:"dirty_bytes"`
	DirtyAgeMS int64  `json:"dirty_age_ms"`
	// DueMS is how long a round has been due. Cause says what holds it up, if that is known.
	DueMS int64  `json:"due_ms,omitempty"`
	Cause string `json:"cause,omitempty"`
	// PastMaxLag means that the replica may still have values which max.compaction.lag.ms should have erased.
	PastMaxLag bool `json:"past_max_lag,omitempty"`
	// Rounds have ended since the log was opened. The last one found Keyless messages, which replace nothing and stay.
	Rounds  uint64 `json:"rounds"`
	Keyless uint64 `json:"keyless_messages"`
}

// cleaningOf returns nil unless the stream is cleaned. No round is due during a restore.
func cleaningOf(s *catalog.Stream, b plan.Backlog, now time.Time) *Cleaning {
	if !s.Cleaned() || s.Restoring() {
		return nil
	}
	since := func(at chunk.Timestamp) int64 {
		if at == 0 {
			return 0
		}
		return max(now.UnixMilli()-int64(at), 0)
	}
	if b.Cause == string(plan.WaitCopy) && s.WaitsForFeed() {
		b.Cause = "no feed has confirmed that its source is still compacted in this way; see millrace mirror status"
	}
	if s.Tiered() {
		b.Cause = "only the bucket has its older records, so it is not compacted until it is restored to the disks"
	}
	return &Cleaning{
		DirtyBytes: uint64(b.DirtyBytes), DirtyAgeMS: since(b.DirtySince), DueMS: since(b.DueSince), Cause: b.Cause,
		PastMaxLag: since(b.Deadline) > 0, Rounds: b.Rounds, Keyless: b.Keyless,
	}
}

// Overdue counts a node's replicas whose round of compaction is overdue. Streams has some of them, each with its cause.
type Overdue struct {
	Count   int      `json:"count"`
	Streams []string `json:"streams"`
}

func (o *Overdue) add(s *catalog.Stream, c *Cleaning) {
	o.Count++
	if len(o.Streams) < namedMax {
		o.Streams = append(o.Streams, fmt.Sprintf("%q in %q (%s)", s.Name, s.VHost, cmp.Or(c.Cause, "the cleaner has not finished it")))
	}
}

func (o *Overdue) text(what string) string { return because(what, some(o.Streams, o.Count)) }

// SetOverdue records the replicas whose round of compaction is overdue. It waits for neither the disk nor the metadata.
func (h *Health) SetOverdue(replicas *replication.Node, view *catalog.State) {
	now := replicas.EstimatedTime()
	replicas.EachReplica(func(r *replication.Replica) {
		if s, exists := view.Incarnation(r.Incarnation()); exists {
			h.addOverdue(s, cleaningOf(s, r.Backlog(), now))
		}
	})
}

func (h *Health) addOverdue(s *catalog.Stream, c *Cleaning) {
	switch {
	case c == nil:
	case c.PastMaxLag:
		h.ErasureOverdue.add(s, c)
	case c.DueMS >= plan.OverdueMillis:
		h.CompactionOverdue.add(s, c)
	}
}

const overdueRemedy = "remove the cause that is named; if the cleaner is only slow, give NODE more CPU or a faster disk, or raise the topics' max.compaction.lag.ms"
