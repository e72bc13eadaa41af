package replication

import (
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// producerEpochs fences the earlier epochs of Kafka's producers (rule F4 in replication/PROTOCOL.md).
//
// Such a producer gives up on a silent node, and resends its unanswered records under a new epoch. That is another
// publisher name, so the sequences don't show them as duplicates. If the silent node wakes up and forwards the old
// requests, their records would be stored twice, and behind later ones. That node has never seen the new epoch, so
// only the leader can refuse them.
//
// The log's publisher names hold all that is needed, so this is only an index of them. The replica's event loop owns it.
type producerEpochs struct {
	loadedIn chunk.Epoch       // the leader's epoch in which latest was read from the log
	latest   map[string]uint16 // of the few producers that have raised their epoch
	reloadAt int               // the size at which latest drops the producers that the log has forgotten
}

// raisedProducersMin keeps a small index from being reloaded often.
const raisedProducersMin = 1024

// refresh reads the index from the log if that is due. A reload that only frees memory waits until no chunk is open,
// because the log lacks that chunk's names.
func (e *producerEpochs) refresh(leaderEpoch chunk.Epoch, state *tracking.State, chunkIsOpen bool) {
	isOversized := len(e.latest) >= e.reloadAt && !chunkIsOpen
	if e.loadedIn == leaderEpoch && !isOversized {
		return
	}
	*e = producerEpochs{loadedIn: leaderEpoch}
	for name := range state.Publishers() {
		if tracking.IsKafkaProducer(name) {
			e.raise(tracking.SplitKafkaProducer(name))
		}
	}
	e.reloadAt = 2*len(e.latest) + raisedProducersMin
}

// raise notes that a producer has stored a batch under an epoch.
func (e *producerEpochs) raise(producer string, epoch uint16) {
	if epoch <= e.latest[producer] {
		return
	}
	if e.latest == nil {
		e.latest = map[string]uint16{}
	}
	e.latest[producer] = epoch
}

// hasStored reports whether the log knows a producer under any epoch. It asks for the latest, which the cap evicts last.
//
// That decides the error for an epoch that begins above sequence 0, and librdkafka ends for good at the wrong one:
//
//	its records have timed out, and it has raised its epoch    it survives only ErrSequenceGap
//	the partition has forgotten it                             it survives only ErrProducerUnknown
//
// It raises its epoch in the second case too, so the epoch does not tell the cases apart when it is forgotten again.
// As on Kafka, it is a gap if the partition knows an earlier epoch. A producer whose very first records time out looks
// like a forgotten one, and ends.
func (e *producerEpochs) hasStored(state *tracking.State, producer string) bool {
	return state.HasSequence(tracking.JoinKafkaProducer(producer, e.latest[producer]))
}
