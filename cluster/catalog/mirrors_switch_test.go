package catalog

import "testing"

func TestSwitch_eitherPromotesOrIsUndone(t *testing.T) {
	w := mirrorWorld(t)
	f, _ := w.state.Feed("f")
	step := func(to SwitchStep, serial uint64) *StepSwitch {
		return &StepSwitch{"f", f.Created, Switch{Step: to, Serial: serial}}
	}
	w.refused(step(SwitchPromoting, 1), ErrUnsafe)
	w.refused(&StepSwitch{"f", f.Created + 1, Switch{Step: SwitchDemoting, Serial: 1}}, ErrFeedMissing)
	w.ok(step(SwitchDemoting, 1))
	w.ok(step(SwitchUndoing, 2))
	w.refused(step(SwitchPromoting, 2), ErrUnsafe)
	w.refused(step(SwitchPromoting, 3), ErrUnsafe)
	w.refused(step(SwitchDemoting, 3), ErrUnsafe)
	w.ok(step(SwitchNone, 3))
	w.ok(step(SwitchDemoting, 4))
	w.refused(step(SwitchPromoting, 2), ErrUnsafe) // of the first switch
	w.ok(step(SwitchPromoting, 5))
	for _, to := range []SwitchStep{SwitchUndoing, SwitchNone, SwitchDemoting, "other"} {
		w.refused(step(to, 6), ErrUnsafe)
	}
}

func TestPermission_remembersItsFormerWritePattern(t *testing.T) {
	w := mirrorWorld(t)
	w.ok(&PutUser{Name: "app"})
	for _, c := range []struct{ write, former string }{{".*", ""}, {"^a", ".*"}, {"", ".*"}, {"", ".*"}, {".*", ""}} {
		w.ok(&SetPermission{VHost: "/", User: "app", Write: c.write})
		p, _ := w.state.Permission("/", "app")
		if f := p.FormerWrite; f.Pattern != c.former || f.Counts(f.Until+1) != (c.former != "") || f.Counts(f.Until+FormerWriteMillis) {
			t.Errorf("after %q it is %+v, want %q", c.write, f, c.former)
		}
	}
}
