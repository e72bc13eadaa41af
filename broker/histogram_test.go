package broker

import (
	"testing"
	"time"
)

func TestHistogram(t *testing.T) {
	var h histogram
	h.observe(time.Millisecond, 3)
	h.observe(time.Millisecond+1, 2)
	h.observe(time.Minute, 1)
	got := h.read()
	if got.Count != 6 || got.Sum != 60.005 || got.AtMost[0.0005] != 0 || got.AtMost[0.001] != 3 || got.AtMost[0.0025] != 5 || got.AtMost[10] != 5 {
		t.Errorf("got %+v", got)
	}
	if n := testing.AllocsPerRun(1000, func() { h.observe(Uptime(), 100) }); n != 0 {
		t.Errorf("an observation makes %v allocations", n)
	}
}
