package console

import (
	"testing"

	"github.com/millrace/millrace/admin/lag"
)

func TestAddReaders_countsWhatDoesNotFit(t *testing.T) {
	f := leaderStats{StoredOffsets: 1}
	f.addReaders([]lag.Consumer{{Name: "a", Messages: 2}, {Name: "b", Messages: 7, Elsewhere: true}}, 1)
	if len(f.Readers) != 1 || f.Readers[0].Name != "b" || f.StoredOffsets != 2 {
		t.Errorf("the stream lists %+v of %d consumers", f.Readers, f.StoredOffsets)
	}
}
