package mirror

import "testing"

func TestReport_keepsAWarningWhateverTheWorkerSays(t *testing.T) {
	view, feed := standby(t)
	stream, _ := view.Stream("/", "s")
	fine := describe(stream, true)
	fine.State = Copying
	failing := fine
	failing.Reason = "a failure"
	for name, c := range map[string]struct {
		led           []Mirror
		warning, want string
	}{
		"starting":             {warning: "a warning", want: "a warning"},
		"starting, no warning": {},
		"copying":              {led: []Mirror{fine}, warning: "a warning", want: "a warning"},
		"failing":              {led: []Mirror{failing}, warning: "a warning", want: "a failure; a warning"},
		"failing alike":        {led: []Mirror{failing}, warning: "a failure", want: "a failure"},
	} {
		note := Mirror{Feed: feed.Name, VHost: "/", Stream: "s", Reason: c.warning}
		got := reportOf(view, []part{{Mirrors: c.led, Notes: []Mirror{note}}}, "").Mirrors[0]
		got.assumeStarted()
		if got.State != Copying || got.Reason != c.want {
			t.Errorf("%s: the mirror is %s with %q, want %q", name, got.State, got.Reason, c.want)
		}
	}
}
