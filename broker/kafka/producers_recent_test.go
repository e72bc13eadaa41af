package kafka

import "testing"

func TestRecentBatches(t *testing.T) {
	var r recentBatches
	ten := func(first uint64) sequenceRange { return sequenceRange{first: first, end: first + 10} }
	wantResend := func(first uint64, base int64) {
		t.Helper()
		if refused, got := r.contradict(ten(first)), r.confirm(ten(first), unknownBase); refused || got != base {
			t.Errorf("the batch from %d: refused %t, base %d, want %d", first, refused, got, base)
		}
	}
	wantResend(20, unknownBase) // it came through another node first
	r.confirm(ten(30), 130)
	wantResend(10, unknownBase)
	wantResend(30, 130)
	for first := uint64(40); first < 80; first += 10 {
		r.confirm(ten(first), 100+int64(first))
	}
	wantResend(30, 130)
	wantResend(70, 170)
	for _, reused := range []sequenceRange{ten(0), ten(20), ten(25), ten(75), {first: 70, end: 71}, {first: 60, end: 80}} {
		if !r.contradict(reused) {
			t.Errorf("%v passes as a resent batch", reused)
		}
	}
	r.confirm(ten(0), 500)
	wantResend(0, 500)
	wantResend(30, unknownBase)
}
