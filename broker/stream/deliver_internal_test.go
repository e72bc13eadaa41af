package stream

import (
	"testing"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestCommittedChunk_neverFalls(t *testing.T) {
	sub := &subscription{consumerLog: new(route.ConsumerLog), use: &streamUse{last: route.LastChunk{Base: 316, Next: 317}}}
	if got := sub.committedChunk(&chunk.Header{BaseOffset: 313, Records: 1}); got != 316 {
		t.Errorf("got %d after 316", got)
	}
}

func TestMergeable_refusesACorruptChunk(t *testing.T) {
	var b chunk.Builder
	var v segstore.View
	b.AppendRun(chunk.AppendSimple(nil, []byte("m")), 1, 1)
	v.Head, v.Data, v.Header = b.Finish(&chunk.Meta{LSN: 1, Epoch: 1})
	intact := mergeable(&v)
	v.Data[4] ^= 1
	if !intact || mergeable(&v) {
		t.Errorf("an intact chunk may merge: %t; a corrupt one: %t", intact, mergeable(&v))
	}
}
