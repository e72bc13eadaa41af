package disks

import "testing"

func TestIsTight(t *testing.T) {
	for _, row := range []struct {
		free, total, low uint64
		want             bool
	}{
		{80_000, 252_000, 15_750, false},
		{31_000, 252_000, 15_750, true},
		{3_700, 4_096, 2_560, false},
		{2_900, 4_096, 2_560, true},
		{1_000, 1_024, 2_560, true},
		{0, 4_096, 0, false}, // no limit is set
	} {
		if IsTight(row.free, row.total, row.low) != row.want {
			t.Errorf("%+v", row)
		}
	}
}

func TestTight_onlyKeepsCopiesAway(t *testing.T) {
	if Tight.HasFreeSpace() || Tight.Shunned() || !Tight.Stores() {
		t.Error("a tight disk must serve, and take no copy")
	}
	voters := []Voter{{Self: true}, {Linked: true, Disk: Tight}}
	if Heir(Full, voters) != 1 || Heir(Tight, []Voter{{Linked: true}}) != -1 {
		t.Error("a tight disk changes who leads the metadata")
	}
}
