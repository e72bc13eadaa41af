package broker

import (
	"testing"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestCommittedChunk_neverFalls(t *testing.T) {
	sub := &subscription{relay: new(route.Relay), use: &streamUse{last: route.LastChunk{Base: 316, Next: 317}}}
	if got := sub.committedChunk(&chunk.Header{BaseOffset: 313, Records: 1}); got != 316 {
		t.Errorf("got %d after 316", got)
	}
}
