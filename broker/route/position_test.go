package route

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// failingReplica answers every Attach with an error.
type failingReplica struct {
	Replica
	err error
}

func (failingReplica) Committed() (chunk.LSN, chunk.Offset) { return 5, 10 }

func (r failingReplica) Attach(segstore.Spec) (*segstore.Reader, error) { return nil, r.err }

// noStreams is a catalog in which a ConsumerLog finds no other source.
type noStreams struct{ Catalog }

func (noStreams) View() *catalog.State { return catalog.New() }

func failingWith(err error) *ConsumerLog {
	r := &ConsumerLog{all: &consumerLogs{config: Config{Catalog: noStreams{}}}, users: 1}
	r.source.Store(&source{replica: failingReplica{err: err}})
	return r
}

func TestReached_doesNotWaitForDamage(t *testing.T) {
	at := segstore.Spec{Kind: segstore.AtTimestamp, Timestamp: 1}
	if !reached(failingWith(&segstore.DamageError{}), at) {
		t.Error("a subscription would wait at the damage without an error")
	}
	if reached(failingWith(segstore.ErrClosed), at) {
		t.Error("a closed log has reached the position")
	}
}

func TestLastChunk_neverFalls(t *testing.T) {
	remote := new(ConsumerLog)
	remote.source.Store(&source{node: "n2"})
	remote.raise(5, 10)
	for name, consumerLog := range map[string]*ConsumerLog{"the source lags": remote, "the search fails": failingWith(segstore.ErrClosed)} {
		last := LastChunk{Base: 7, Next: 8}
		if last.Update(consumerLog, nil) || last.Base != 7 {
			t.Errorf("%s: got %d after 7", name, last.Base)
		}
	}
}
