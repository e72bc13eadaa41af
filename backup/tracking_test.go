package backup

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/tracking"
)

func TestExtras_onlyForCallersThatAsk(t *testing.T) {
	var point replication.RestorePoint
	point.Offsets = []tracking.StoredOffset{{Name: "c", Offset: 4, Metadata: "m"}}
	point.Starts = []tracking.StoredOffset{{Name: "new", Offset: tracking.AtStart, Metadata: "m"}}
	point.Sequences = []replication.TrackedSequence{{PublisherName: "p", Sequence: 1, Batches: tracking.KafkaBatches{{Base: 4, Count: 1}}}}
	for _, asked := range []extras{{}, {starts: true}, {starts: true, metadata: true}, {batches: true}} {
		offsets, sequences := asked.trackingOf(&point)
		last := offsets[len(offsets)-1]
		if got := (extras{starts: last.AtStart(), metadata: last.HasMetadata(), batches: sequences[0].Batches.Len() > 0}); got != asked {
			t.Errorf("a caller that asks for %+v gets %+v", asked, got)
		}
	}
}

func TestCheckOffsets(t *testing.T) {
	var old catalog.State
	for o, want := range map[archive.Offset]error{
		{ConsumerName: "c", Offset: 4}:                nil,
		{ConsumerName: "c", Offset: 4, Metadata: "m"}: catalog.ErrOldMember,
		{ConsumerName: "c", Offset: tracking.AtStart}: catalog.ErrOldMember,
	} {
		if err := CheckOffsets(&old, []archive.Offset{o}); !errors.Is(err, want) {
			t.Errorf("%+v: %v", o, err)
		}
	}
}
