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
			e.admit(tracking.SplitKafkaProducer(name))
		}
	}
	e.reloadAt = 2*len(e.latest) + raisedProducersMin
}

// admit reports whether a producer may store a batch under an epoch, which then becomes its latest.
func (e *producerEpochs) admit(producer string, epoch uint16) bool {
	latest := e.latest[producer]
	if epoch > latest {
		if e.latest == nil {
			e.latest = map[string]uint16{}
		}
		e.latest[producer] = epoch
	}
	return epoch >= latest
}
