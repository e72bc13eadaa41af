package hosting

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/retention"
	"github.com/millrace/millrace/tracking"
)

// Local applies the catalog's state of a stream to this node's replica. It starts no
// goroutine and reads no clock, so that the simulator can run it.
type Local struct {
	Node     protocol.NodeID
	Store    *segstore.Store
	Replicas *replication.Node
	Settings func(*catalog.Stream) replication.Settings
	// Propose and EndEpoch send to the metadata. They must not block.
	Propose  func(chunk.Incarnation, protocol.Proposal)
	EndEpoch func(chunk.Incarnation, chunk.Epoch)
}

// ErrRegistering means that a replica has lost its data. It starts once the metadata has
// given it a new registration: a higher number for its entry, under which it is non-voting
// until it has caught up.
var ErrRegistering = errors.New("the replica has lost its files and is being entered anew")

// Open starts a replica that does not run, and reports which way it took.
func (l *Local) Open(s *catalog.Stream) (how catalog.Residence, err error) {
	stream := replication.Stream{Incarnation: s.Incarnation, Name: LogName(s.VHost, s.Name), Settings: l.Settings(s)}
	if err := l.Store.Find(stream.Name, s.Incarnation); err != nil {
		return catalog.OpenFiles, err
	}
	if err := l.noteSpent(s); err != nil {
		return how, err
	}
	how = s.Residence(l.Node, l.onDisk(s.Incarnation))
	switch how {
	case catalog.OpenFiles, catalog.MakeEmpty:
		_, err = l.Replicas.Open(stream, how == catalog.MakeEmpty)
	case catalog.JoinEmpty:
		entry, _ := s.Replica(l.Node)
		_, err = l.Replicas.Join(stream, s.Epoch, entry.Registration)
	case catalog.LostAlone:
		err = &missingFolder{l.Store.Folder(stream.Name, s.Incarnation)}
	case catalog.EnterAnew:
		l.register(s)
		err = ErrRegistering
	}
	return how, err
}

// Runs reports whether the stream's replica is open.
func (l *Local) Runs(i chunk.Incarnation) bool {
	_, ok := l.Replicas.Replica(i)
	return ok
}

// Configure gives a running replica its registration, configuration and settings.
func (l *Local) Configure(s *catalog.Stream) {
	switch s.Entry(l.Node, l.onDisk(s.Incarnation)) {
	case catalog.EntryIsNew:
		entry, _ := s.Replica(l.Node)
		l.Replicas.BeginRegistered(s.Incarnation, s.Epoch, entry.Registration, ignore)
	case catalog.EntryOfOther:
		l.register(s)
	case catalog.EntryKnown:
	}
	l.Replicas.BeginConfigure(s.Incarnation, s.Configuration(), ignore)
	if replica, ok := l.Replicas.Replica(s.Incarnation); ok {
		replica.SetSettings(l.Settings(s))
		// A leader never continues its epoch after a restart (rule A5 in replication/PROTOCOL.md).
		if s.Leader.Node == l.Node && s.Leader.Run != replica.ElectionState().Run {
			l.EndEpoch(s.Incarnation, s.Epoch)
		}
	}
}

// Fence turns the coordinator's fence, its request to promise a new epoch, into the
// replica's.
func (l *Local) Fence(q planner.FenceRequest) replication.FenceRequest {
	entry, _ := q.Stream.Replica(l.Node)
	return replication.FenceRequest{Stream: q.Stream.Incarnation, Epoch: q.Stream.Epoch, Salvage: entry.Chosen}
}

// InstallOutcome translates a replica's answer to an installation (the news that it leads) for the
// coordinator. An installation may arrive twice, so a refusal because the replica already leads
// that epoch counts as success. Any other refusal makes the coordinator start a new epoch (A5).
func (l *Local) InstallOutcome(i *planner.Installation, err error) error {
	var refused *replication.RefusedError
	switch {
	case errors.As(err, &refused) && refused.Reason == protocol.ReasonLeads && l.leads(i.Stream, i.Epoch):
		return nil
	case errors.As(err, &refused), errors.Is(err, replication.ErrMissing), errors.Is(err, replication.ErrUnavailable):
		return fmt.Errorf("%w: %w", planner.ErrVoid, err)
	}
	return err
}

func (l *Local) leads(i chunk.Incarnation, epoch chunk.Epoch) bool {
	r, ok := l.Replicas.Replica(i)
	return ok && r.ElectionState().Leads == epoch
}

// Unjournaled returns the streams placed here that the journal does not know. A member that
// has lost its journal applies MarkJournalLost to each before it starts the replica.
func (l *Local) Unjournaled(view *catalog.State) (streams []chunk.Incarnation) {
	all := slices.Collect(view.Streams())
	for _, d := range view.DeletedStreams() {
		all = append(all, d.Stream)
	}
	for _, s := range all {
		if _, placed := s.Replica(l.Node); placed && !l.onDisk(s.Incarnation).Remembered {
			streams = append(streams, s.Incarnation)
		}
	}
	return streams
}

// MarkJournalLost records that the epochs that a replica has promised are unknown. Without
// this record, a replica that has also lost its files would pass for a new one.
func MarkJournalLost(s *journal.StreamState) { s.NonVoting = journal.NonVotingJournalLost }

func (l *Local) onDisk(i chunk.Incarnation) catalog.Found {
	state, remembered := l.Store.Journal().State(i)
	return catalog.Found{
		Files: l.Store.Has(i), Remembered: remembered, Registration: protocol.Registration(state.Registration),
		Forgotten: state.NonVoting == journal.NonVotingJournalLost,
	}
}

// register asks the metadata to replace the registration that s shows.
func (l *Local) register(s *catalog.Stream) {
	entry, _ := s.Replica(l.Node)
	l.Propose(s.Incarnation, protocol.Proposal{Kind: protocol.ProposeRegister, Node: l.Node, Registration: entry.Registration})
}

// noteSpent handles a replica that has lost its files while it waited for a new registration. Its
// journal holds no registration number then, so noteSpent writes the catalog's current one there.
// Without a number to compare with, the node could not recognize the next registration as new.
func (l *Local) noteSpent(s *catalog.Stream) error {
	if found := l.onDisk(s.Incarnation); found.Files || found.Registration != protocol.Unregistered {
		return nil
	}
	entry, _ := s.Replica(l.Node)
	return l.Store.Remember(s.Incarnation, func(state *journal.StreamState) { state.Registration = uint64(entry.Registration) })
}

func ignore(error) {}

// LogName is the name from which a stream's folder name is derived.
func LogName(vhost, name string) string {
	if vhost == "/" {
		return name
	}
	return vhost + "/" + name
}

// ageSecondsMax is 200 years. A Duration overflows at 292, and could then be a short time.
const ageSecondsMax = 200 * 365 * 86_400

// Settings combines a stream's arguments with the node's settings.
func Settings(a catalog.Arguments, t *config.Tracking) replication.Settings {
	s := replication.Settings{
		Log: segstore.Config{
			SegmentBytes: a.SegmentSize(), ControlBytes: t.ControlRollBytes,
			Caps: tracking.Caps{Offsets: t.StoredOffsets, Publishers: t.Publishers},
		},
		FilterLength: a.FilterSize(), Pacing: t.Pacing(), Grace: t.Grace,
	}
	if t.Grace == 0 {
		s.Grace = -1 // no grace; zero would mean the default
	}
	if bytes, ok := a.MaxLength(); ok {
		s.RetainBytes = bytes
		s.Log.SegmentBytes = retention.UnitBytes(s.Log.SegmentBytes, bytes)
	}
	if seconds, ok := a.MaxAgeSeconds(); ok {
		s.RetainAge = time.Duration(min(seconds, ageSecondsMax)) * time.Second
		s.Log.MaxAge = s.RetainAge
	}
	return s
}

// boundLocally adds the local limits of a stream in tiered storage. Retention deletes only whole
// units from the disk, so boundLocally also lowers the size and age at which a new unit begins.
//
// A compact topic has no local age, because its readers need even its oldest records to start, and the bucket may be down.
func boundLocally(s *replication.Settings, b *config.Bucket, compact bool) {
	s.LocalBytes = b.LocalMaxBytes
	if !compact {
		s.LocalAge = b.LocalMaxAge
	}
	if s.LocalAge > 0 {
		s.Log.MaxAge = min(cmp.Or(s.Log.MaxAge, s.LocalAge), s.LocalAge)
	}
	s.Log.SegmentBytes = retention.UnitBytes(s.Log.SegmentBytes, s.LocalBytes)
}
