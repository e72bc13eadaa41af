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

// One busy topic among thousands of quiet ones must list all its groups.
func TestReadersShare(t *testing.T) {
	for _, c := range []struct {
		consumers   []int
		total, want int
	}{{[]int{0, 1, 50}, 100, 100}, {[]int{0, 1, 500}, 100, 99}, {[]int{500, 500}, 100, 50}, {[]int{2, 2, 2}, 2, 1}} {
		var reports []leaderStats
		for _, n := range c.consumers {
			reports = append(reports, leaderStats{consumers: make([]lag.Consumer, n)})
		}
		if got := readersShare(reports, c.total); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
