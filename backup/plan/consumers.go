package plan

import (
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/tracking"
)

// Restored says what a restore does with one of the selected streams.
type Restored struct {
	SavedAs Key
	Skipped bool
	Exists  bool // the cluster has a stream of its new name
	MayLack bool // its copy may lack messages
	Aligned bool // as archive.Entry.Aligned
}

// MayBeAhead returns the indexes of the restored streams whose stored offsets may be newer than another stream's
// messages. The backup has saved streams in all, selected or not, and behind names those that lack messages.
func MayBeAhead(streams []Restored, saved int, behind []Key) (indexes []int) {
	behind = slices.Clone(behind)
	for _, s := range streams {
		lost := s.Skipped && !s.Exists
		incomplete := !s.Skipped && s.MayLack
		if lost || incomplete {
			behind = append(behind, s.SavedAs)
		}
	}
	for i, s := range streams {
		unaligned := !s.Aligned && saved > 1
		mayBeAhead := unaligned || slices.ContainsFunc(behind, func(other Key) bool { return other != s.SavedAs })
		if mayBeAhead && !s.Skipped {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// Evicted counts the stored offsets and publishers' sequences that a cluster has dropped during an import, because its
// limits are lower. held is the new stream's restore point.
func Evicted(want *archive.Contents, held *archive.Batch) (offsets, sequences int) {
	missing := liveOffsets(want)
	for _, o := range held.Offsets {
		delete(missing, withoutUse(o))
	}
	return len(missing), streamPublishers(want.Sequences) - streamPublishers(held.Sequences)
}

// streamPublishers counts the sequences that must fit into tracking.publishers. Kafka's producers have a cap of their
// own, and most of them have left for good, so an import may drop some.
func streamPublishers(sequences []archive.Sequence) (count int) {
	for _, s := range sequences {
		if !tracking.IsKafkaProducer(s.PublisherName) {
			count++
		}
	}
	return count
}

// withoutUse leaves out the time of use, because a restore changes it.
func withoutUse(o archive.Offset) archive.Offset {
	o.Use = tracking.TimeOfUse{}
	return o
}

// liveOffsets returns the stored offsets that point at messages which the stream still has. A cluster may drop the
// others at once, so their absence after an import is no error.
func liveOffsets(c *archive.Contents) map[archive.Offset]bool {
	offsets := map[archive.Offset]bool{}
	for _, o := range c.Offsets {
		if o.Offset >= c.First && (!o.AtStart() || c.First == 0) {
			offsets[withoutUse(o)] = true
		}
	}
	return offsets
}
