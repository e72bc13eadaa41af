package mirror

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// batchesAt returns batches of one record each.
func batchesAt(offsets ...chunk.Offset) (batches tracking.KafkaBatches) {
	for _, o := range offsets {
		batches.Add(tracking.KafkaBatch{Base: o, Count: 1})
	}
	return batches
}

// The mirror has two batches of a producer, and the source's chunk at offset 2 has the third. A correction costs a snapshot.
func TestCopiedSequences_correctOnlyWhatNoChunkCanCarry(t *testing.T) {
	all := batchesAt(0, 1, 2)
	named := archive.Mark{PublisherName: "p", Sequence: 3, Batches: batchesAt(2)}
	for name, c := range map[string]struct {
		held, source, carried tracking.KafkaBatches
		mark                  archive.Mark
		corrects              bool
	}{
		"a mark continues the batches":      {held: batchesAt(0, 1), mark: named, source: all, carried: batchesAt(2)},
		"the mirror lacks the earlier ones": {mark: named, source: all, carried: all},
		"the mark's alias is unknown":       {held: batchesAt(0, 1), mark: archive.Mark{Alias: 1, Sequence: 3}, source: all, carried: all},
		"the mark has lost its batches":     {held: batchesAt(0, 1), mark: archive.Mark{PublisherName: "p", Sequence: 3}, source: all, carried: all},
		"a mark without batches":            {held: batchesAt(0, 1), mark: archive.Mark{PublisherName: "p", Sequence: 3}},
		"the source lacks the earlier ones": {held: batchesAt(0, 1), mark: named, source: batchesAt(2), carried: batchesAt(2), corrects: true},
	} {
		s := newCopiedSequences([]replication.TrackedSequence{{PublisherName: "p", Sequence: 2, Batches: c.held}})
		final := []archive.Sequence{{PublisherName: "p", Sequence: 3, Batches: c.source}}
		got := s.of(&archive.Chunk{Content: chunk.Content{BaseOffset: 2, Records: 1}, Marks: []archive.Mark{c.mark}}, final, 2)
		if !slices.Equal(got, []tracking.SequenceUpdate{{Ref: "p", Sequence: 3, Batches: c.carried}}) {
			t.Errorf("%s: the chunk carries %v", name, got)
		}
		if changes := s.correct(final); (len(changes) > 0) != c.corrects {
			t.Errorf("%s: the corrections are %v", name, changes)
		}
		if changes := s.correct(final); len(changes) > 0 {
			t.Errorf("%s: the next poll corrects %v", name, changes)
		}
	}
}

// That happens when the last node of the standby is upgraded.
func TestCopiedSequences_takeTheBatchesOfAnIdleProducer(t *testing.T) {
	s := newCopiedSequences([]replication.TrackedSequence{{PublisherName: "p", Sequence: 2}})
	got := s.correct([]archive.Sequence{{PublisherName: "p", Sequence: 2, Batches: batchesAt(0, 1)}})
	if !slices.Equal(got, []tracking.SequenceUpdate{{Ref: "p", Sequence: 2, Batches: batchesAt(0, 1)}}) {
		t.Errorf("the corrections are %v", got)
	}
}
