package topicconfig

import "testing"

func TestCleaningOf(t *testing.T) {
	const week = 7 * 24 * 3600 * 1000
	defaults := Cleaning{SegmentMillis: week, LagMaxMillis: never, TombstoneMillis: week, DirtyRatio: 0.5}
	for name, row := range map[string]struct {
		configs map[string]string
		want    Cleaning
	}{
		"no configs":   {nil, defaults},
		"wrong values": {map[string]string{DeleteRetentionMillis: "-1", MaxCompactionLagMillis: "0", MinDirtyRatio: "NaN", SegmentMillis: "soon"}, defaults},
		"all given": {
			map[string]string{SegmentMillis: " 1 ", MinCompactionLagMillis: "2", MaxCompactionLagMillis: "+3", DeleteRetentionMillis: "0", MinDirtyRatio: "1e-2"},
			Cleaning{SegmentMillis: 1, LagMinMillis: 2, LagMaxMillis: 3, DirtyRatio: 0.01},
		},
	} {
		if got := CleaningOf(row.configs); got != row.want || got.HasDeadline() != (name == "all given") {
			t.Errorf("%s: %+v, want %+v", name, got, row.want)
		}
	}
}
