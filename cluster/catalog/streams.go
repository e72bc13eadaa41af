package catalog

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Bounds of what a catalog holds.
const (
	StreamsMax    = 100_000
	PartitionsMax = 1_000 // of one super stream
)

// NewStream is a stream to be created, with all that its proposer decided.
type NewStream struct {
	VHost     string    `json:"vhost"`
	Name      string    `json:"name"`
	Arguments Arguments `json:"arguments"`
	// Incarnation, the stream's id, is drawn at random by the proposer; it is not 0.
	Incarnation chunk.Incarnation `json:"incarnation"`
	// Replicas are the nodes of the voters, without repetition.
	Replicas []protocol.NodeID `json:"replicas"`
	// Preferred is where the first leader should be.
	Preferred protocol.NodeID `json:"preferred,omitempty"`
	Creator   string          `json:"creator,omitempty"` // user name
	// Origin, if set, creates the stream for a restore.
	Origin Origin `json:"origin,omitzero" since:"3"`
	// Copies, if set, is the wanted number of replicas in place of the declared one.
	Copies int `json:"copies,omitempty" since:"4"`
	// Mirror creates a mirror that is not attached to a feed yet. It begins at Origin.FirstOffset.
	Mirror bool `json:"mirror,omitempty" since:"4"`
	// Stored, if set, is the history that the stream adopts in a take-over. Stored.Since is its first epoch.
	Stored Stored `json:"stored,omitzero" since:"6"`
	// Replaces, if set, lets a mirror take the name and the bindings of a stream.
	Replaces Replacement `json:"replaces,omitzero" since:"8"`
	// Kafka, if set, holds the configs of the stream's topic.
	Kafka KafkaConfigs `json:"kafka,omitzero" since:"10"`
	// Cleaning lets the cleaner work on the stream if its topic is compact.
	Cleaning bool `json:"cleaning,omitempty" since:"11"`
	// OriginalCompression, if set, is the compression.type in force for the stream of which this one is a copy.
	OriginalCompression string `json:"original-compression,omitempty" since:"10"`
	// Packing is nil if a client of the stream protocol or of AMQP declares the stream.
	Packing *Packing `json:"packing,omitempty" since:"11"`
}

// Origin says where a stream begins, and from which backup it is restored.
type Origin struct {
	// ID identifies the content, so that an interrupted restore continues only with the same.
	ID string `json:"id"`
	// FirstOffset is where a new log begins. The bucket may have earlier messages, from another log.
	FirstOffset chunk.Offset `json:"first-offset,omitempty"`
	// Finished is when the restore finished, or 0.
	Finished chunk.Timestamp `json:"finished,omitempty"`
	// Adopted means that a take-over has created the stream. Its log has copies of the saved messages from
	// FirstOffset up to AdoptedNext.
	Adopted     bool         `json:"adopted,omitempty" since:"6"`
	AdoptedNext chunk.Offset `json:"adopted-next,omitempty" since:"6"`
	// AwaitsOffsets means that the stream has lost all its copies, and its leader has yet to load the stored
	// offsets from the bucket.
	AwaitsOffsets bool `json:"awaits-offsets,omitempty" since:"6"`
}

// Restoring reports whether the stream is incomplete, and therefore closed to clients.
func (s *Stream) Restoring() bool {
	unfinished := s.Origin.ID != "" && s.Origin.Finished == 0
	return unfinished || s.Origin.AwaitsOffsets
}

// FinishRestore opens a restored stream to clients.
type FinishRestore struct {
	Stream chunk.Incarnation `json:"stream"`
	Gaps   chunk.Holes       `json:"holes,omitempty" since:"5"` // of the saved stream
}

func (*FinishRestore) kind() string { return "stream.restored" }

func (c *FinishRestore) apply(e *edit) []Outcome {
	s, r := e.modify(c.Stream)
	if r != nil || !s.Restoring() {
		return singleResult(r)
	}
	if s.Origin.AwaitsOffsets {
		s.Origin.AwaitsOffsets = false
		e.putStream(s)
		return singleResult(nil)
	}
	if r := s.setGaps(c.Gaps); r != nil {
		return singleResult(r)
	}
	s.Origin.Finished = max(e.at, 1)
	e.putStream(s)
	return singleResult(nil)
}

func (s *Stream) setGaps(gaps chunk.Holes) *Refusal {
	if err := gaps.Check(); err != nil {
		return refuse(ErrBadArgument, "stream %q: %v", s.Name, err)
	}
	s.Gaps = append(chunk.Holes(nil), gaps...) // nil if there is none, as after a snapshot
	return nil
}

// CreateStreams creates many streams independently. A new stream has epoch
// 1 granted at once, so that its first election needs no further command.
type CreateStreams struct {
	Streams []NewStream `json:"streams"`
}

func (*CreateStreams) kind() string { return "streams.create" }

func (c *CreateStreams) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Streams))
	for i, n := range c.Streams {
		create := e.newStream
		if n.Replaces != (Replacement{}) {
			create = e.replaceStream
		}
		stream, r := create(n)
		out[i].Refusal = r
		if stream == nil {
			continue
		}
		out[i].Incarnation = stream.Incarnation
		out[i].Epoch = stream.Epoch
		if r == nil {
			e.putStream(stream)
		}
	}
	return out
}

// newStream checks a create. With ErrStreamExists and ErrStreamDiffers it
// returns the stream that is there.
func (e *edit) newStream(n NewStream) (*Stream, *Refusal) {
	name, err := StreamName(n.Name)
	switch {
	case err != nil:
		return nil, refusalOf(err)
	case name != n.Name:
		return nil, refuse(ErrBadArgument, "stream name %q holds a line break", n.Name)
	}
	vhost, ok := e.vhosts.get(n.VHost)
	if !ok {
		return nil, refuse(ErrVHostMissing, "%q", n.VHost)
	}
	if old, ok := e.Stream(n.VHost, n.Name); ok {
		switch {
		case old.Incarnation == n.Incarnation:
			return old, nil // a retry whose request id is no longer remembered
		case old.Agrees(n.Arguments):
			return old, refuse(ErrStreamExists, "%q in virtual host %q", n.Name, n.VHost)
		}
		return old, refuse(ErrStreamDiffers, "%q in virtual host %q", n.Name, n.VHost)
	}
	if r := e.checkClient(n.VHost); r != nil {
		return nil, r
	}
	_, kept := e.deleted.get(n.Incarnation)
	if _, taken := e.streams.get(n.Incarnation); taken || kept || n.Incarnation == 0 {
		return nil, refuse(ErrBadArgument, "incarnation %s is taken", n.Incarnation)
	}
	if e.streams.len() >= StreamsMax {
		return nil, refuse(ErrLimit, "the cluster has %d streams, which is the most; delete some", e.streams.len())
	}
	if r := e.CheckStreamQuota(vhost, 1); r != nil && e.needsQuota(&n) {
		return nil, r
	}
	if r := checkCopies(n.Copies); r != nil && n.Copies != 0 {
		return nil, r
	}
	if r := cmp.Or(n.Kafka.check(), checkDerivedCompression(n.OriginalCompression), cmp.Or(n.Packing, &Packing{}).check()); r != nil {
		return nil, r
	}
	replicas, r := e.voters(n.Replicas)
	if r != nil {
		return nil, r
	}
	stream := &Stream{
		VHost: n.VHost, Name: n.Name, Incarnation: n.Incarnation, Arguments: n.Arguments, Kafka: n.Kafka,
		Created: e.at, Creator: n.Creator, Origin: n.Origin, Copies: e.copiesOf(&n), Mirror: e.mirrorSince(&n),
		Epoch: 1, Replicas: replicas, ConfigVersion: 1, Preferred: n.Preferred, ConfigsFirst: e.ConfigsFirst(), Fenced: e.Fenced(),
	}
	stream.Cleaning = n.Cleaning && stream.IsCompact()
	if n.Origin.ID == "" && !n.Mirror && n.Arguments.InitialOffset.Given { // a copy begins where its source does
		stream.Origin.FirstOffset = chunk.Offset(n.Arguments.InitialOffset.Value)
	}
	if n.Stored.Since != 0 {
		if r := e.adopt(stream, n.Stored); r != nil {
			return nil, r
		}
	} else if e.bucket.Selects(n.Name) {
		stream.beginSaving()
	}
	vhost.Policies.Govern(stream)
	return e.packNew(stream, &n), nil
}

// voters makes the first replicas of a stream.
func (e *edit) voters(nodes []protocol.NodeID) ([]Replica, *Refusal) {
	if len(nodes) == 0 {
		return nil, refuse(ErrNotEnoughNodes, "no node can hold the stream")
	}
	replicas := make([]Replica, len(nodes))
	for i, id := range nodes {
		if _, ok := e.nodes.get(id); !ok {
			return nil, refuse(ErrNodeMissing, "%q", id)
		}
		replicas[i] = Replica{Node: id, Voter: true}
	}
	sortReplicas(replicas)
	for i := 1; i < len(replicas); i++ {
		if replicas[i-1].Node == replicas[i].Node {
			return nil, refuse(ErrBadArgument, "node %q holds two replicas", replicas[i].Node)
		}
	}
	return replicas, nil
}

func sortReplicas(r []Replica) {
	slices.SortFunc(r, func(a, b Replica) int { return cmp.Compare(a.Node, b.Node) })
}

// OldStream is a stream to be deleted. The incarnation, which the proposer
// looked up, keeps a late repetition from deleting a later stream of the name.
type OldStream struct {
	VHost       string            `json:"vhost"`
	Name        string            `json:"name"`
	Incarnation chunk.Incarnation `json:"incarnation"`
}

// DeleteStreams deletes many streams independently.
type DeleteStreams struct {
	Streams []OldStream `json:"streams"`
	// OnlyIfNeverLed spares streams that have had a leader, which may have confirmed messages.
	OnlyIfNeverLed bool `json:"unled,omitempty" since:"3"`
	// KeepMillis is how long the streams can be undeleted. With 0 they go at once.
	KeepMillis int64 `json:"keep-ms,omitempty" since:"3"`
}

func (*DeleteStreams) kind() string { return "streams.delete" }

func (c *DeleteStreams) apply(e *edit) []Outcome {
	before := e.State
	out := make([]Outcome, len(c.Streams))
	for i, o := range c.Streams {
		stream, ok := e.Stream(o.VHost, o.Name)
		if !ok || stream.Incarnation != o.Incarnation {
			out[i].Refusal = refuse(ErrStreamMissing, "%q in virtual host %q", o.Name, o.VHost)
			continue
		}
		if stream.Origin.Adopted && e.takingOver() { // a repeated run would have to use its incarnation again
			out[i].Refusal = refuse(ErrUnsafe, "%s", UnfinishedTakeOver)
			continue
		}
		if c.OnlyIfNeverLed && !stream.NeverLed() {
			out[i].Refusal = refuse(ErrUnsafe, "%q has had a leader", o.Name)
			continue
		}
		if r := e.checkClient(o.VHost); r != nil && !c.OnlyIfNeverLed { // that one only takes back a failed creation
			out[i].Refusal = r
			continue
		}
		out[i].Incarnation = stream.Incarnation
		e.dropStream(stream)
	}
	e.keepDropped(&before, c.KeepMillis)
	return out
}
