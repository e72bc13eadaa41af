package replication

import (
	"cmp"
	"iter"
	"slices"

	"github.com/millrace/millrace/tracking"
)

// Every replica evicts the least recently written publisher name, because it knows only the log. So the leader
// writes the names of connected publishers again before the cap reaches them. Kafka's producers have a cap of their own.

// lookahead counts the names that were added since the leader last searched a table's older half.
type lookahead int

// room returns for how many new names the leader should make room. Now and then that is half of the cap, which keeps
// connected names far from eviction: the next leader can't protect them until their publishers have reconnected.
func (l *lookahead) room(added, namesMax int) int {
	*l += lookahead(added)
	if int(*l) < namesMax/8 {
		return added
	}
	*l = 0
	return added + namesMax/2
}

// repeatSequences adds the sequences of idle publishers to the open chunk, as far as they fit.
func (a *assembly) repeatSequences() {
	state := a.core.run.log.Tracking()
	var added, addedKafka int
	for _, ref := range a.draft.references {
		switch {
		case state.HasSequence(ref.name):
		case ref.kafka:
			addedKafka++
		default:
			added++
		}
	}
	if added+addedKafka == 0 {
		return
	}
	// If more names are connected than their cap holds, they would only evict each other.
	stats := state.Stats()
	connected, connectedKafka := a.publishers.names()
	if added > 0 && connected <= stats.PublishersMax {
		a.repeat(state.SequencesAtRisk(a.lookahead.stream.room(added, stats.PublishersMax), a.publishers.connected))
	}
	if addedKafka > 0 && connectedKafka <= stats.KafkaProducersMax {
		a.repeat(state.KafkaSequencesAtRisk(a.lookahead.kafka.room(addedKafka, stats.KafkaProducersMax), a.publishers.connected))
	}
}

func (a *assembly) repeat(names iter.Seq[string]) {
	state := a.core.run.log.Tracking()
	for name := range names {
		ref := a.publishers.find(name)
		length := a.draft.trailerLength + ref.itemLengthMax()
		if length > sequencesLengthMax {
			return
		}
		if !ref.building {
			// The item lists the batches, because an earlier item of this trailer may evict the name.
			s, _ := state.Sequence([]byte(name))
			a.sequences = append(a.sequences, tracking.SequenceUpdate{Ref: name, Sequence: s.Last, Batches: s.Batches})
			a.draft.trailerLength = length
		}
	}
}

// encodeOwners returns a delta that gives a name its owner, and repeats the owners of connected publishers as far as they fit.
func (e *editor) encodeOwners(name string, owner tracking.Instance) (delta []byte) {
	state := e.core.run.log.Tracking()
	namesMax := state.Stats().PublishersMax
	connected, _ := e.publishers.names()
	if state.Owner(name) != tracking.NoInstance || connected >= namesMax {
		return tracking.EncodeOwner(name, owner)
	}
	names := []string{name}
	length := 0
	for other := range state.OwnersAtRisk(e.lookahead.room(1, namesMax), e.publishers.connected) {
		length += tracking.SequenceLengthMax(len(other))
		if length > sequencesLengthMax {
			break
		}
		names = append(names, other)
	}
	slices.Sort(names)
	for _, name := range names {
		delta = append(delta, tracking.EncodeOwner(name, cmp.Or(state.Owner(name), owner))...)
	}
	return delta
}
