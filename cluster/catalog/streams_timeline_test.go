package catalog

import "testing"

func TestTimeline_forksOnlyWhereMessagesMayBeLost(t *testing.T) {
	w := mirrorWorld(t)
	last := Timeline{ID: -7}
	want := func(what string, forks bool, command Body) {
		t.Helper()
		w.ok(command)
		now := w.get("a").Timeline()
		if changed := now != last; changed != forks || changed && !now.Forked {
			t.Errorf("%s turns %+v into %+v", what, last, now)
		}
		last = now
		checkState(t, w.state)
	}
	recovery := func() Body {
		s := w.get("a")
		return &RecoverStreams{Streams: []Recovery{{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion, From: s.Replicas[0].Node}}}
	}
	want("following", false, &FollowSource{Stream: w.get("a").Incarnation, Timeline: new(last)})
	want("a mirror's recovery", false, recovery())
	want("a planned promotion", false, w.step("a", MirrorPromote))
	want("a recovery", true, recovery())
	want("a demotion", false, w.step("a", MirrorDemote))
	forced := w.step("a", MirrorPromote)
	forced.Forced = true
	want("a forced promotion", true, forced)
	want("the cluster's recovery", true, &GiveUpNodes{Keep: w.get("a").Replicas[0].Node})
}
