package saving

import (
	"testing"

	"github.com/millrace/millrace/backup/archive"
)

// A restore point is uploaded only if its sum is new.
func TestSum_changesWithMetadataAlone(t *testing.T) {
	seen := map[uint64][2]string{}
	for _, metadata := range [][2]string{{"", ""}, {"x", ""}, {"y", ""}, {"", "x"}, {"x", "y"}, {"y", "x"}} {
		sum := sumOf(&RestorePoint{Offsets: []archive.Offset{{ConsumerName: "a", Metadata: metadata[0]}, {ConsumerName: "b", Metadata: metadata[1]}}}, 0, 0)
		if other, ok := seen[sum]; ok {
			t.Errorf("%q and %q have the same sum", other, metadata)
		}
		seen[sum] = metadata
	}
}
