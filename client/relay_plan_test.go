package client

import (
	"errors"
	"testing"
)

// Running relays compare these numbers with those that earlier releases have recorded.
func TestRelayRecord_golden(t *testing.T) {
	got := [...]uint64{
		uint64(stampOf(2, []string{"out-0", "out-1"})), uint64(stamp(0).with(int64(-7))),
		uint64(stamp(0).with([]int64{1, 2})), uint64(stamp(0).with(redoOf([]int64{1, 2}))), uint64(progressAt(10, true)),
	}
	if want := [...]uint64{0x2e5f4c7b2f53, 0x1a770d3270c9, 0x19f901106b75, 0x16c0fa1ab1ac, 21}; got != want {
		t.Errorf("got %#x, want %#x", got, want)
	}
}

func TestPlanActivation(t *testing.T) {
	const stops = 1 << 60
	redoing := func(progress redoProgress, stored uint64) func(*relayState) {
		return func(s *relayState) {
			s.record.output = s.record.output.with(redoOf(s.outputs))
			s.record.redo = progress
			s.stored = stored
		}
	}
	unused := func(s *relayState) { s.lowest = 0; s.complete = 0; s.emptied = true; s.highest = 0 }
	for name, c := range map[string]struct {
		change func(*relayState)
		from   uint64
	}{
		"no change":                  {func(*relayState) {}, 50},
		"new name":                   {func(s *relayState) { unused(s); s.record = relayFields{} }, 50},
		"new output":                 {func(s *relayState) { s.outputs[1]++; s.record.redo = progressAt(40, false) }, 20},
		"loss before the start":      {func(s *relayState) { s.outputs[1]++; s.record.start = 31; s.emptied = true }, stops},
		"unused since the start":     {func(s *relayState) { s.outputs[1]++; s.record.start = 11; s.lowest = 0 }, 20},
		"the same without new input": {func(s *relayState) { unused(s); s.outputs[1]++; s.record.start = 51 }, stops},
		"the same, accepted":         {func(s *relayState) { unused(s); s.outputs[1]++; s.record.start = 31; s.acceptEarlierLoss = true }, 30},
		"offset before the start":    {func(s *relayState) { s.record.start = 52 }, 51},
		"the same in a redo":         {func(s *relayState) { s.record.start = 52; s.outputs[1]++ }, 51},
		"the same after a fork":      {func(s *relayState) { s.record.start = 52; s.input = timeline{id: 8, forked: true}; s.gapEnd = 60 }, 51},
		"the same without timelines": {func(s *relayState) { s.record.start = 52; s.input.id = 0 }, stops},
		"the same on a short mirror": {func(s *relayState) { s.record.start = 52; s.input.mirror = true; s.kept.to = 50 }, stops},
		"the same, name never used":  {func(s *relayState) { unused(s); s.record.start = 52; s.record.output = 0; s.input.id++ }, stops},
		"loss since the baseline":    {func(s *relayState) { s.outputs[1]++; s.record.start = 31; s.earlierLoss.next = 9 }, stops},
		"that loss, accepted": {func(s *relayState) {
			s.outputs[1]++
			s.record.start = 31
			s.earlierLoss.next = 9
			s.acceptEarlierLoss = true
		}, 30},
		"new input after the start":  {func(s *relayState) { unused(s); s.record.start = 31; s.input.id++ }, stops},
		"unused partition":           {func(s *relayState) { s.outputs[1]++; s.lowest = 0 }, 20},
		"redo, old offset":           {redoing(progressAt(30, false), 50), 30},
		"redo, failed, old offset":   {redoing(progressAt(30, true), 50), 30},
		"redo, failed, skipped":      {redoing(progressAt(30, true), 31), 31},
		"redo, not failed":           {redoing(progressAt(30, false), 31), 30},
		"new input":                  {func(s *relayState) { s.input.id++ }, stops},
		"both ends new":              {func(s *relayState) { unused(s); s.input.id++; s.outputs[0]++ }, 0},
		"fork with a gap":            {func(s *relayState) { s.input = timeline{id: 8, forked: true}; s.gapEnd = 60 }, 50},
		"fork with an old gap":       {func(s *relayState) { s.input = timeline{id: 8, forked: true}; s.gapEnd = 59 }, stops},
		"broker without timelines":   {func(s *relayState) { s.input.id = 0 }, 50},
		"recipe":                     {func(s *relayState) { s.record = relayFields{recipe: 7} }, 50},
		"recipe, past a fork":        {func(s *relayState) { s.record = relayFields{recipe: 6}; s.input.forked = true }, 50},
		"recipe, new input":          {func(s *relayState) { s.record = relayFields{recipe: 6} }, stops},
		"recipe, new output":         {func(s *relayState) { unused(s); s.record = relayFields{recipe: 7} }, 0},
		"lost record":                {func(s *relayState) { s.record = relayFields{} }, 50},
		"lost record, short input":   {func(s *relayState) { s.record = relayFields{}; s.kept.to = 59 }, stops},
		"lost record, short mirror":  {func(s *relayState) { s.record = relayFields{}; s.kept.to = 59; s.input.mirror = true }, 50},
		"lost record, no progress":   {func(s *relayState) { s.record = relayFields{}; s.stored = 0 }, stops},
		"lost record, forked output": {func(s *relayState) { s.record = relayFields{}; s.outputForked = true }, 20},
		"corrupt input field":        {func(s *relayState) { s.record.input++ }, stops},
		"corrupt output field":       {func(s *relayState) { s.record.output++ }, 20},
	} {
		s := relayState{input: timeline{id: 7}, kept: offsetRange{to: 100}, stored: 50, outputs: []int64{1, 2}, lowest: 20, complete: 20, highest: 60}
		s.record = relayFields{input: stampOf(1, s.input.id), output: stampOf(1, s.outputs)}
		c.change(&s)
		plan, err := planActivation(s)
		if errors.Is(err, ErrRelayUnsafe) && c.from == stops {
			continue
		}
		if err != nil || plan.from != c.from {
			t.Errorf("%s: got %+v, %v; want offset %d", name, plan, err, c.from)
		}
		for i, write := range []func(){
			func() { s.record.start = plan.record.start }, func() { s.record.input = plan.record.input }, func() { s.record = plan.record },
		} {
			write()
			if again, err := planActivation(s); again != plan {
				t.Errorf("%s: after a crash at write %d, the plan is %+v, %v; want %+v", name, i, again, err, plan)
			}
		}
	}
}
