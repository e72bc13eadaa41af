package backup

import (
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
)

// extras are the records that a caller gets only if it asks for them. Older commands and mirrors refuse a record that
// they don't know, and older nodes ignore a parameter that they don't know.
type extras struct {
	starts   bool // the consumers that begin at offset 0; since release 0.4
	metadata bool // of Kafka's commits; since release 0.10
	batches  bool // the last ones of Kafka's producers; since release 0.10
	packed   bool // chunks with packed entries; since release 0.10. A caller that does not ask is refused at one.
}

func extrasOf(r *admin.Request) extras {
	asks := func(name string) bool { return r.Query(name) == "true" }
	return extras{starts: asks("starts"), metadata: asks("metadata"), batches: asks("batches"), packed: asks("packed")}
}

// TrackingOf returns a restore point's stored offsets with their metadata, and its sequences, as a file holds them.
// withStarts includes the consumers that begin at offset 0.
func TrackingOf(point *replication.RestorePoint, withStarts bool) (offsets []archive.Offset, sequences []archive.Sequence) {
	return extras{starts: withStarts, metadata: true}.trackingOf(point)
}

func (e extras) trackingOf(point *replication.RestorePoint) (offsets []archive.Offset, sequences []archive.Sequence) {
	stored := point.Offsets
	if e.starts {
		stored = slices.Concat(stored, point.Starts)
	}
	for _, o := range stored {
		offset := archive.Offset{ConsumerName: o.Name, Offset: o.Offset, Use: o.Use}
		if e.metadata {
			offset.Metadata = o.Metadata
		}
		offsets = append(offsets, offset)
	}
	for _, q := range point.Sequences {
		sequence := archive.Sequence{PublisherName: q.PublisherName, Sequence: q.Sequence, LSN: q.LSN}
		if e.batches {
			sequence.Batches = q.Batches
		}
		sequences = append(sequences, sequence)
	}
	return offsets, sequences
}

// CheckOffsets returns a catalog.ErrOldMember if some node of the cluster can't keep the stored offsets.
func CheckOffsets(view *catalog.State, offsets []archive.Offset) error {
	switch {
	case slices.ContainsFunc(offsets, archive.Offset.HasMetadata):
		return view.Requires(catalog.Release010)
	case slices.ContainsFunc(offsets, archive.Offset.AtStart):
		return view.Requires(catalog.Release04)
	}
	return nil
}
