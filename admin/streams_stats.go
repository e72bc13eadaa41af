package admin

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// LogStats describe the log of one replica.
type LogStats struct {
	FirstOffset uint64 `json:"first_offset"` // of the first readable record
	NextOffset  uint64 `json:"next_offset"`  // of the next record to be committed, unless ContinuesAt is set
	// ContinuesAt is the offset of the next record while the stream ends before an offset gap.
	ContinuesAt uint64 `json:"continues_at,omitempty"`
	// SkippedOffsets counts the offsets below NextOffset that a mirror's forced promotion or `stream
	// recover` has skipped, so that the offsets of lost messages are not reused.
	SkippedOffsets  uint64 `json:"skipped_offsets,omitempty"`
	Messages        uint64 `json:"messages"` // the number of readable messages
	CommittedLSN    uint64 `json:"committed_lsn"`
	Segments        int    `json:"segments"`
	DamagedSegments int    `json:"damaged_segments"` // a damaged end of the log counts as one
	Bytes           Bytes  `json:"bytes"`
	StoredOffsets   int    `json:"stored_offsets"`
	Sequences       int    `json:"publisher_sequences"`
	// History describes the oldest messages, which only the bucket has. Bytes does not count them.
	History History `json:"history,omitzero"`
	// WindowMS bounds the age of the stored offsets that are lost if all nodes lose power now.
	WindowMS int64 `json:"window_ms"`
	// The limits on the number of consumer and publisher names, and the evictions that they have
	// caused since the start.
	StoredOffsetsMax     int    `json:"stored_offsets_max"`
	StoredOffsetsEvicted uint64 `json:"stored_offsets_evicted"`
	SequencesMax         int    `json:"publisher_sequences_max"`
	SequencesEvicted     uint64 `json:"publisher_sequences_evicted"`
	StoredOffsetsPending int    `json:"stored_offsets_pending"` // to be written within the window
	// StaleOffsetsEvicted counts the offsets that this replica has evicted as leader, after tracking.grace.
	StaleOffsetsEvicted uint64 `json:"stale_offsets_evicted,omitempty"`
	// Duplicates counts the entries that the replica has confirmed as leader without storing them.
	Duplicates uint64 `json:"duplicates,omitempty"`
	// PublishersForgotten counts the publishers that it has forgotten as leader, to free memory.
	PublishersForgotten uint64 `json:"publishers_forgotten,omitempty"`
	// TrackingBytes is the disk space of stored offsets, including the 96-byte barrier that
	// each new leader writes. TrackingBound is its limit: 5 % of the user bytes, or nine
	// snapshots and 4 MiB. SequenceBytes counts publishers' sequences separately.
	TrackingBytes uint64     `json:"tracking_bytes"`
	TrackingBound uint64     `json:"tracking_bound_bytes"`
	SequenceBytes uint64     `json:"sequence_bytes"`
	Compaction    Compaction `json:"compaction"`
	Cleaning      *Cleaning  `json:"cleaning,omitempty"` // only for a compact topic that does not keep all records
	Stopped       string     `json:"stopped,omitempty"`  // why the replica has stopped, if it has
	// Leads is set on the leader. Only the leader fills in the fields below.
	Leads bool `json:"leads"`
	// PublishersStopped is set if no majority of the stream's nodes has disk space.
	PublishersStopped bool       `json:"publishers_stopped"`
	Followers         []Follower `json:"followers,omitempty"`
}

// History describes the messages that have left a replica's disk for the bucket.
type History struct {
	NextOffset uint64 `json:"next_offset"` // the first one on disk
	Messages   uint64 `json:"messages"`
	// UserBytes is too low by what the bucket still lacks of the newest messages.
	UserBytes uint64 `json:"user_bytes"`
}

// UserBytes counts the messages on disk and in the bucket, as max-bytes does.
func (s *LogStats) UserBytes() uint64 { return s.Bytes.User + s.History.UserBytes }

// Published counts the offsets that the stream has used.
func (s *LogStats) Published() uint64 { return s.NextOffset - s.SkippedOffsets }

// NextMessage returns the offset that the next message gets.
func (s *LogStats) NextMessage() uint64 { return max(s.NextOffset, s.ContinuesAt) }

// continuesAt returns where the next message goes if an offset gap comes first, or else 0.
func continuesAt(s *replication.Stats) uint64 {
	if end := s.Gaps.Reached(s.Next).End(); end > s.Next {
		return uint64(end)
	}
	return 0
}

// Follower is the leader's view of another replica.
type Follower struct {
	Node   string `json:"node"`
	Linked bool   `json:"linked"` // the leader is sending it chunks
	// Behind counts the chunks that the follower has not acknowledged as durable. For a
	// follower that is not linked it counts all chunks.
	Behind uint64 `json:"behind_chunks"`
}

// Compaction shows what compaction could free now, and its work since the log was opened.
type Compaction struct {
	Droppable uint64 `json:"droppable_bytes"`
	Dropped   uint64 `json:"dropped_bytes"`
	Rewritten uint64 `json:"rewritten_bytes"`
	Pinned    uint64 `json:"pinned_bytes"` // in replaced files that readers still have open
	Drops     uint64 `json:"drops"`        // segments from which old stored offsets and sequences were removed
	Merges    uint64 `json:"merges"`
	Failures  uint64 `json:"failures"`
	LastError string `json:"last_error,omitempty"`
}

// LocalReplicas gives access to the replicas on this node.
type LocalReplicas struct {
	Running  *replication.Node
	Stopped  *hosting.Stopped
	Repairer *hosting.Repairer
	DataDir  string
	View     func() *catalog.State
}

func (l *LocalReplicas) find(stream chunk.Incarnation) (*replication.Replica, error) {
	if r, ok := l.Running.Replica(stream); ok {
		return r, nil
	}
	if why := l.Stopped.Reason(stream); why != nil {
		return nil, fmt.Errorf("%w: it has stopped: %w", errNoReplica, why)
	}
	return nil, fmt.Errorf("%w: %s", errNoReplica, stream)
}

// with passes a handler the local replica of the stream that the path names.
func (l *LocalReplicas) with(handle func(*Request, *replication.Replica) (any, error)) Handler {
	return withStream(func(r *Request, stream *catalog.Stream) (any, error) {
		replica, err := l.find(stream.Incarnation)
		if err != nil {
			return nil, err
		}
		return handle(r, replica)
	})
}

var errCommitUnknown = errors.New("this replica does not know the stream's committed offset yet")

// commitUnknown reports whether a replica knows of no committed message although there may be
// some, as after a start without the journal in which the node notes each commit position. An
// elected leader has every committed message, so its empty log means an empty stream.
func commitUnknown(s *replication.Stats) bool {
	if s.Next > s.Log.First {
		return false
	}
	holds := s.Log.Next > s.Log.First
	switch s.Role {
	case replication.RoleFollowing:
		return holds || s.Commit == 0
	case replication.RoleElected:
		return holds
	}
	return false
}

// Stats returns the stats of a stream's replica on this node.
func (l *LocalReplicas) Stats(stream chunk.Incarnation) (LogStats, error) {
	r, err := l.find(stream)
	if err != nil {
		return LogStats{}, err
	}
	s := r.Stats()
	if commitUnknown(&s) {
		return LogStats{}, errCommitUnknown
	}
	log := &s.Log
	tracked := &s.Tracking
	c := &s.Log.Compaction
	var start catalog.Trim
	var cleaning *Cleaning
	if known, ok := l.View().Incarnation(stream); ok {
		start = known.Start()
		cleaning = cleaningOf(known, log.Backlog, l.Running.Time())
	}
	first, messages := r.Readable(&s, retention.Trim(start))
	out := LogStats{
		FirstOffset: uint64(first), NextOffset: uint64(s.Next), Messages: messages,
		ContinuesAt: continuesAt(&s), SkippedOffsets: s.Gaps.Between(0, s.Next),
		CommittedLSN: uint64(s.Commit), Segments: log.Segments, DamagedSegments: log.Damaged,
		StoredOffsets: tracked.Offsets, StoredOffsetsMax: tracked.OffsetsMax, StoredOffsetsEvicted: tracked.OffsetsEvicted,
		StoredOffsetsPending: s.PendingOffsets, WindowMS: s.WindowMilliseconds, StaleOffsetsEvicted: s.StaleEvicted, Duplicates: s.Duplicate,
		Sequences: tracked.Publishers, SequencesMax: tracked.PublishersMax, SequencesEvicted: tracked.PublishersEvicted, PublishersForgotten: s.PublishersForgotten,
		Bytes: Bytes{
			User: uint64(log.UserBytes), Trailer: uint64(log.TrailerBytes), Delta: uint64(log.DeltaBytes), Snapshot: uint64(log.SnapshotBytes),
			Filter: uint64(log.FilterBytes), Index: uint64(log.IndexBytes), Disk: uint64(log.DiskBytes),
		},
		TrackingBytes: uint64(log.TrackingBytes), TrackingBound: uint64(log.TrackingBound), SequenceBytes: uint64(log.SequenceBytes),
		Compaction: Compaction{
			Droppable: uint64(c.BytesDroppable), Dropped: uint64(c.BytesDropped), Rewritten: uint64(c.BytesRewritten),
			Pinned: uint64(c.BytesPinned), Drops: c.Drops, Merges: c.Merges, Failures: c.Failures, LastError: ErrorText(c.LastError),
		},
		Stopped: ErrorText(l.Stopped.Reason(stream)), Leads: s.Epoch != 0, PublishersStopped: s.Starved, Cleaning: cleaning,
	}
	if s.First < log.First {
		out.History = History{uint64(log.First), s.HistoryMessages - min(s.HistoryMessages, s.Messages-messages), s.HistoryBytes}
	}
	for _, f := range s.Followers {
		out.Followers = append(out.Followers, Follower{Node: string(f.Node), Linked: f.Linked, Behind: f.Behind})
	}
	if errors.Is(log.Err, segstore.ErrDamaged) {
		out.DamagedSegments++
	}
	return out, nil
}

// await is replication.Await with an error that tells the user what has timed out.
func await[T any](ctx context.Context, begin func(done func(T, error))) (T, error) {
	value, err := replication.Await(ctx, begin)
	if err != nil && errors.Is(err, context.Cause(ctx)) {
		err = fmt.Errorf("wait for the stream's leader: %w", err)
	}
	return value, err
}
