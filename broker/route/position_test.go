package route

import (
	"testing"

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

func TestReached_doesNotWaitForDamage(t *testing.T) {
	at := segstore.Spec{Kind: segstore.AtTimestamp, Timestamp: 1}
	if !Reached(failingReplica{err: &segstore.DamageError{}}, at) {
		t.Error("a subscription would wait at the damage without an error")
	}
	if Reached(failingReplica{err: segstore.ErrClosed}, at) {
		t.Error("a closed log has reached the position")
	}
}
