package console

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/admin/lag"
)

// lagRig records one report for each point of the shortest span.
type lagRig struct {
	lagRecorder
	now     int64
	overdue bool
}

func (r *lagRig) run(lags map[string]uint64) {
	result := lag.Result{Overdue: r.overdue}
	for _, name := range slices.Sorted(maps.Keys(lags)) {
		result.Consumers = append(result.Consumers, lag.Consumer{Name: name, Messages: lags[name]})
	}
	r.now += spans[0].Step
	r.record(time.Unix(r.now, 0), lag.Report{1: result})
}

func (r *lagRig) want(t *testing.T, reference string, want ...float32) {
	t.Helper()
	var got []float32
	for _, p := range r.history(consumerKey{1, reference}, spans[0], r.now) {
		got = append(got, p.Value)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q has %v, want %v", reference, got, want)
	}
}

func TestLags_recordedWithoutAViewer(t *testing.T) {
	var r lagRig
	r.run(map[string]uint64{"slow": 8, "fast": 0})
	r.run(map[string]uint64{"slow": 18, "fast": 20})
	r.want(t, "fast", 0, 20)
	r.want(t, "", 8, 20)
	r.overdue = true
	r.run(map[string]uint64{"slow": 18})
	r.want(t, "fast")
	r.want(t, "slow", 8, 18)
}

// A bounded number of consumers have a history. Only a viewer or a much larger lag displaces one.
func TestLags_bounded(t *testing.T) {
	lags := map[string]uint64{"level": 1}
	for i := range consumersMax {
		lags[fmt.Sprint(i)] = 100
	}
	var r lagRig
	r.run(lags)
	lags["similar"] = 120
	lags["late"] = 1000
	r.run(lags)
	r.want(t, "late", 1000)
	r.want(t, "similar")
	r.want(t, "level")
	r.run(lags)
	r.want(t, "level", 1)
	if len(r.consumers) != consumersMax {
		t.Errorf("%d consumers are recorded", len(r.consumers))
	}
}
