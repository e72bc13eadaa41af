package broker

import (
	"testing"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// unreadableReplica knows its committed offset, and can't be read.
type unreadableReplica struct {
	Replica
	next chunk.Offset
}

func (r unreadableReplica) Committed() (chunk.LSN, chunk.Offset) { return 100, r.next }

func (unreadableReplica) Attach(segstore.Spec) (*segstore.Reader, error) {
	return nil, segstore.ErrClosed
}

func TestCommittedChunk_neverFalls(t *testing.T) {
	for name, next := range map[string]chunk.Offset{"the offset lags": 314, "the lookup fails": 325} {
		use := &streamUse{committedBase: 316, committedNext: 314}
		if got := use.committedChunk(unreadableReplica{next: next}, &chunk.Header{BaseOffset: 313, Records: 1}); got != 316 {
			t.Errorf("%s: got %d after 316", name, got)
		}
	}
}
