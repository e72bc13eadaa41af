package retention

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Four units have ten messages each, and the limit keeps only the last.
func TestRetain_stopsAtFloor(t *testing.T) {
	in := RetainInput{Policy: Policy{BytesMax: 100}, Commit: 100, Durable: 100}
	for i := range chunk.LSN(4) {
		s := manifest.Summary{UnitStart: true, FirstLSN: 2*i + 1, LastLSN: 2*i + 2, BaseOffset: 10 * chunk.Offset(i), UserChunks: 1, Records: 10, UserBytes: 100}
		s.NextOffset = s.BaseOffset + 10
		s.Snapshot.Last.LSN = s.FirstLSN
		in.Segments = append(in.Segments, s)
	}
	for floor, want := range map[chunk.Offset]int{0: 0, 19: 1, 20: 2, 30: 3, 40: 3} {
		in.Policy.Floor = &floor
		if got := Retain(&in); got != want || Due(&in) != 10*chunk.Offset(want) {
			t.Errorf("with floor %d, %d segments go and the log would start at offset %d", floor, got, Due(&in))
		}
		if held := Units(&in)[2].Hold == HoldFloor; held != (want < 3) {
			t.Errorf("with floor %d, the third unit is %+v", floor, Units(&in)[2])
		}
	}
}
