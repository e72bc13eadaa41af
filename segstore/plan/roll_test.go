package plan

import "testing"

// Each row is a state of the newest segment, and the roll that it needs.
func TestRoll(t *testing.T) {
	base := RollInput{
		Holds: true, SegmentBytes: 1000, ControlBytesMin: 100, ControlPerMille: 20, HeldBound: 1 << 30,
		Now: 10_000, MaxAge: 4000, UnitFirst: 9500, UnitUsed: true,
	}
	for _, c := range []struct {
		name   string
		change func(*RollInput)
		want   RollKind
	}{
		{"nothing to do", func(*RollInput) {}, RollNone},
		{"one byte short of the size", func(in *RollInput) { in.UnitUserBytes = 999 }, RollNone},
		{"the size", func(in *RollInput) { in.UnitUserBytes = 1000 }, RollSize},
		{"the size, right behind a control roll", func(in *RollInput) {
			in.UnitUserBytes = 1000
			in.Holds = false
		}, RollSize},
		{"no unit is full before its first chunk", func(in *RollInput) {
			in.SegmentBytes = 0
			in.UnitUsed = false
			in.Holds = false
		}, RollNone},
		{"a quarter of the age", func(in *RollInput) { in.UnitFirst = 9000 }, RollNone},
		{"older than a quarter", func(in *RollInput) { in.UnitFirst = 8999 }, RollAge},
		{"old, right behind a control roll", func(in *RollInput) {
			in.UnitFirst = 8999
			in.Holds = false
		}, RollAge},
		{"old, but without a user chunk", func(in *RollInput) {
			in.UnitFirst = 0
			in.UnitUsed = false
		}, RollNone},
		{"old, but no age limit", func(in *RollInput) {
			in.UnitFirst = 0
			in.MaxAge = 0
		}, RollNone},
		{"a clock that went back", func(in *RollInput) { in.Now = 1 }, RollNone},
		{"the least of control bytes", func(in *RollInput) { in.ControlBytes = 100 }, RollNone},
		{"more control bytes", func(in *RollInput) { in.ControlBytes = 101 }, RollControl},
		{"fewer than a snapshot takes", func(in *RollInput) {
			in.ControlBytes = 500
			in.SnapshotBytes = 500
		}, RollNone},
		{"less than the share of user bytes", func(in *RollInput) {
			in.ControlBytes = 200
			in.UserBytes = 10_000
		}, RollNone},
		{"more than the share", func(in *RollInput) {
			in.ControlBytes = 201
			in.UserBytes = 10_000
		}, RollControl},
		{"size goes before control", func(in *RollInput) {
			in.ControlBytes = 1 << 40
			in.UnitUserBytes = 1 << 40
		}, RollSize},
		{"a delta begins no unit by size", func(in *RollInput) {
			in.Appending = AppendingDelta
			in.UnitUserBytes = 1 << 40
		}, RollNone},
		{"nor by age", func(in *RollInput) {
			in.Appending = AppendingDelta
			in.UnitFirst = 0
		}, RollNone},
		{"it may follow on a control roll", func(in *RollInput) {
			in.Appending = AppendingDelta
			in.ControlBytes = 101
			in.UnitUserBytes = 1 << 40
		}, RollControl},
		{"age needs no append", func(in *RollInput) {
			in.Appending = AppendingNothing
			in.UnitFirst = 0
		}, RollAge},
		{"also where the unit is full", func(in *RollInput) {
			in.Appending = AppendingNothing
			in.UnitFirst = 0
			in.UnitUserBytes = 1 << 40
		}, RollAge},
		{"control bytes don't roll without one", func(in *RollInput) {
			in.Appending = AppendingNothing
			in.ControlBytes = 1 << 40
		}, RollNone},
		{"what is held is near the bound", func(in *RollInput) {
			in.HeldBytes = 3001
			in.HeldBound = 4000
		}, RollControl},
		{"what is held is not", func(in *RollInput) {
			in.HeldBytes = 3000
			in.HeldBound = 4000
		}, RollNone},
		{"nor does it roll without an append", func(in *RollInput) {
			in.Appending = AppendingNothing
			in.HeldBytes = 1 << 40
		}, RollNone},
		{"nor behind a snapshot alone", func(in *RollInput) {
			in.Holds = false
			in.HeldBytes = 1 << 40
		}, RollNone},
		{"damage, though nothing is appended", func(in *RollInput) {
			in.Appending = AppendingNothing
			in.Damaged = true
		}, RollControl},
		{"damage of a snapshot alone", func(in *RollInput) {
			in.Holds = false
			in.Damaged = true
		}, RollNone},
		{"huge counts", func(in *RollInput) {
			in.ControlBytes = 1 << 50
			in.UserBytes = 1 << 62
		}, RollNone},
	} {
		t.Run(c.name, func(t *testing.T) {
			in := base
			c.change(&in)
			if got := Roll(&in); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
	for k, want := range map[RollKind]bool{RollNone: false, RollSize: true, RollAge: true, RollControl: false} {
		if k.StartsUnit() != want {
			t.Errorf("%s starts a unit: %v", k, k.StartsUnit())
		}
	}
}
