package console

import "testing"

func TestDetails_outdatedWhenDroppedReadersFit(t *testing.T) {
	for _, row := range []struct {
		share, nextShare int
		want             bool
	}{{2, 1, false}, {2, 2, false}, {2, 3, true}, {3, 4, false}} {
		d := details{readers: make([]reader, 3)}
		d.worstReaders(row.share)
		if got := d.outdated(d.version, row.nextShare); got != row.want {
			t.Errorf("%+v: got %v", row, got)
		}
	}
}
