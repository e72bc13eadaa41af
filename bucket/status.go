package bucket

import (
	"cmp"
	"fmt"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// Status says what the bucket holds. Asking for it makes no request to the bucket.
type Status struct {
	// URL is empty if the cluster saves to no bucket. Folder is the cluster's own below it.
	URL           string `json:"url"`
	Folder        string `json:"folder,omitempty"`
	Halt          string `json:"halt,omitempty"`
	KeepDeletedMS int64  `json:"keep_deleted_ms,omitempty"`
	// ReplacedAt is when another cluster took the folder over.
	ReplacedAt time.Time `json:"replaced_at,omitzero"`
	// Unmatched is set if bucket.streams selects none of the streams.
	Unmatched string `json:"unmatched,omitempty"`
	// Configured are the nodes that have a bucket.url.
	Configured []string       `json:"configured_nodes"`
	Streams    []StreamStatus `json:"streams"`
	// Deleted names the streams that can be undeleted, and that have messages in the bucket.
	Deleted []string `json:"deleted_streams,omitempty"`
	Unknown []string `json:"unknown"` // the nodes that did not answer, with the reason
}

// State says how far a stream is saved.
type State string

// The states.
const (
	Saved    State = "saved"    // the bucket has everything
	Saving   State = "saving"   // changes wait for their turn
	Late     State = "late"     // they have waited for too long
	Halted   State = "halted"   // a conflict or a missing lease has stopped uploads
	Damaged  State = "damaged"  // objects are missing or corrupt; uploads go on
	Excluded State = "excluded" // by bucket.streams
	Unknown  State = "unknown"  // its leader does not answer
)

// Troubled reports whether an operator should look at the stream.
func (s State) Troubled() bool { return s != Saved && s != Saving && s != Excluded }

// StreamStatus says what the bucket holds of one stream.
type StreamStatus struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"`
	State  State  `json:"state"`
	Reason string `json:"reason,omitempty"`
	// The bucket has the offsets from First up to Next.
	First    uint64 `json:"first_offset"`
	Next     uint64 `json:"next_offset"`
	Messages uint64 `json:"messages"`
	Bytes    uint64 `json:"bytes"`
	// HistoryMessages are those that have left the leader's disk.
	HistoryMessages uint64 `json:"history_messages"`
	// LostOffsets are missing, and the operator has accepted that. Messages still counts them.
	LostOffsets uint64 `json:"lost_offsets,omitempty"`
	// HistoryUnknown means that no leader has counted them.
	HistoryUnknown bool `json:"history_unknown,omitempty"`
	// SavedAt is the time of the last restore point. UnsavedMS is the age of the oldest change since.
	SavedAt   time.Time `json:"saved_at,omitzero"`
	UnsavedMS int64     `json:"unsaved_ms"`
}

// uploadState is what a leader knows of a stream. An entry without a stream only says that the node has answered.
type uploadState struct {
	Node   string            `json:"node"`
	Stream chunk.Incarnation `json:"stream,omitzero"`
	MS     int64             `json:"ms,omitempty"`
	Late   bool              `json:"late,omitempty"`
	Reason string            `json:"reason,omitempty"`
	// History is set in an entry of its own, for each stream that the node leads.
	History *uint64 `json:"history,omitempty"`
}

func (s *Service) unsaved() []uploadState {
	node := s.parts.Config.NodeName
	report := s.saving.Report()
	list := []uploadState{{Node: node}}
	for _, u := range report.Unsaved {
		list = append(list, uploadState{node, u.Stream, u.For.Milliseconds(), u.For > report.UnsavedMax, admin.ErrorText(u.Err), nil})
	}
	s.parts.Replicas.Running.EachReplica(func(r *replication.Replica) {
		if r.ElectionState().Leads != 0 {
			list = append(list, uploadState{Node: node, Stream: r.Incarnation(), History: new(r.Stats().HistoryMessages)})
		}
	})
	return list
}

func (s *Service) status(r *admin.Request) (any, error) {
	status := Status{Configured: []string{}, Streams: []StreamStatus{}, Unknown: []string{}}
	if r.View.Bucket() == nil {
		return status, nil
	}
	if err := r.Reserve(r.View.StreamCount() * admin.ExchangeBytes); err != nil {
		return nil, err
	}
	all, err := admin.AskAll(s.peers, r, unsavedPath, s.unsaved())
	view := s.parts.Cluster.View() // it must not be older than the leaders' answers
	b := view.Bucket()
	if err != nil || b == nil {
		return status, err
	}
	status.URL = b.URL
	status.Folder = b.Cluster
	status.Halt = b.WhyNotSaving()
	if b.Replaced != 0 {
		status.ReplacedAt = time.UnixMilli(int64(b.Replaced)).UTC()
	}
	status.Unmatched = admin.UnmatchedStreams(view)
	status.KeepDeletedMS = view.BucketKeepMillis()
	status.Unknown = all.Unknown
	for n := range view.Nodes() {
		if m, _ := b.Member(n.ID); m.URL != "" {
			status.Configured = append(status.Configured, string(n.ID))
		}
	}
	answered := map[string]bool{}
	waiting := map[chunk.Incarnation]uploadState{}
	history := map[chunk.Incarnation]uint64{}
	for _, u := range all.Items {
		answered[u.Node] = true
		if u.History != nil {
			history[u.Stream] = *u.History
		} else {
			waiting[u.Stream] = u
		}
	}
	for vhost := range view.VHosts() {
		for stream := range view.StreamsOf(vhost.Name) {
			one := statusOf(b, stream, waiting[stream.Incarnation], answered[string(stream.Leader.Node)])
			messages, counted := history[stream.Incarnation]
			one.HistoryMessages = messages
			one.HistoryUnknown = !counted && stream.Stored.First < stream.Stored.Next
			status.Streams = append(status.Streams, one)
		}
	}
	for _, d := range view.DeletedStreams() {
		if d.Stream.Stored.First < d.Stream.Stored.Next {
			status.Deleted = append(status.Deleted, d.Stream.Name)
		}
	}
	return status, nil
}

func statusOf(b *catalog.Bucket, s *catalog.Stream, u uploadState, answered bool) StreamStatus {
	stored := &s.Stored
	held := s.Stored.Held()
	out := StreamStatus{
		VHost: s.VHost, Stream: s.Name, State: Saved, Reason: u.Reason, UnsavedMS: u.MS,
		First: uint64(stored.First), Next: uint64(max(stored.Next, stored.RestorePoint.Next)), Messages: held.Messages, Bytes: held.Bytes,
	}
	if stored.RestorePoint.Epoch != 0 {
		out.SavedAt = time.UnixMilli(int64(stored.RestorePoint.Time)).UTC()
	}
	if lost := stored.Damage().Accepted; lost.End() > stored.First {
		out.LostOffsets = lost.Between(stored.First, lost.End())
		out.Reason = cmp.Or(out.Reason, fmt.Sprintf("readers skip %d offsets below %d, which are accepted as lost", out.LostOffsets, lost.End()))
	}
	switch halt := cmp.Or(b.WhyNotSaving(), stored.Halt); {
	case !s.Saved() && b.Started() && !b.Selects(s.Name):
		out.State = Excluded
	case halt != "":
		out.State = Halted
		out.Reason = halt
		if b.Halt != "" && stored.Halt != "" {
			out.Reason += "; " + stored.Halt
		}
	case b.FaultOf(s) != "":
		out.State = Damaged
		out.Reason = b.FaultOf(s)
	case !b.Started():
		out.State = Late
		out.Reason = "the cluster has not reached the bucket yet"
	case !answered:
		out.State = Unknown
	case u.Late:
		out.State = Late
	case u.Stream != 0 || stored.RestorePoint.Sum == 0 || stored.First > stored.RestorePoint.From: // the leader reports an expiry a tick later
		out.State = Saving
	}
	return out
}
