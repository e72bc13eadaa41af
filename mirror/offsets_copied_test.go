package mirror

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/tracking"
)

// A mirror tells its next leader a bounded number of copied references, and none of its own.
func TestCopiedReferences_recordABoundedNumber(t *testing.T) {
	first, end := copiedConsumers{names: map[string]bool{}}, &replication.MirrorEnd{Offsets: []tracking.StoredOffset{{Name: "own"}}}
	for i := range 1025 {
		first.names[fmt.Sprint(i)] = true
		end.Offsets = append(end.Offsets, tracking.StoredOffset{Name: fmt.Sprint(i)})
	}
	next := copiedConsumers{names: map[string]bool{}, recorded: first.digests()}
	next.recognize(end)
	if len(next.recorded) > catalog.ConsumerDigestsBytesMax || len(next.names) != 1024 || next.names["own"] {
		t.Errorf("%d bytes tell the next leader %d references", len(next.recorded), len(next.names))
	}
}
