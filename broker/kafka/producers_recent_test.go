package kafka

import "testing"

func TestRecentBatches(t *testing.T) {
	var r recentBatches
	ten := func(first uint64) sequenceRange { return sequenceRange{first: first, end: first + 10} }
	wantResend := func(first uint64, base int64) {
		t.Helper()
		if refused, got := r.contradict(0, ten(first)), r.confirm(0, ten(first), unknownBase); refused || got != base {
			t.Errorf("the batch from %d: refused %t, base %d, want %d", first, refused, got, base)
		}
	}
	wantResend(20, unknownBase) // it came through another node first
	r.confirm(0, ten(30), 130)
	wantResend(10, unknownBase)
	wantResend(30, 130)
	for first := uint64(40); first < 80; first += 10 {
		r.confirm(0, ten(first), 100+int64(first))
	}
	wantResend(30, 130)
	wantResend(70, 170)
	for _, reused := range []sequenceRange{ten(0), ten(20), ten(25), ten(75), {first: 70, end: 71}, {first: 60, end: 80}} {
		if !r.contradict(0, reused) {
			t.Errorf("%v passes as a resent batch", reused)
		}
	}
	r.confirm(0, ten(0), 500)
	wantResend(0, 500)
	wantResend(30, unknownBase)
}

func TestRecentBatches_ofALaterEpoch(t *testing.T) {
	var r recentBatches
	first, longer := sequenceRange{first: 0, end: 1}, sequenceRange{first: 0, end: 2}
	r.confirm(0, first, 100)
	if r.contradict(1, longer) || r.fence(0) {
		t.Error("an epoch counts before it has a batch")
	}
	r.confirm(1, longer, 101)
	if !r.fence(0) || r.fence(1) {
		t.Error("epoch 1 must fence epoch 0, and not itself")
	}
	r.confirm(0, sequenceRange{first: 1, end: 2}, 103)
	if base := r.confirm(1, longer, unknownBase); base != 101 {
		t.Errorf("after a late batch of epoch 0, a resent one gets the base %d", base)
	}
}
