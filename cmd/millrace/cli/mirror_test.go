package cli

import (
	"testing"

	"github.com/millrace/millrace/mirror"
)

// Only a mirror that is caught up is known to lack nothing.
func TestSummaryOf(t *testing.T) {
	level := mirror.Mirror{State: mirror.CaughtUp, Next: 5}
	for want, mirrors := range map[string][]mirror.Mirror{
		"1 of 1 caught up; 5 offsets copied, 0 behind":                 {level},
		"1 of 2 caught up; 5 offsets copied, 7 behind":                 {level, {State: mirror.Copying, Behind: 7}},
		"0 of 1 caught up; 0 offsets copied, an unknown number behind": {{State: mirror.Copying}},
		"1 of 2 caught up; 8 offsets copied, an unknown number behind": {level, {State: mirror.Overtaken, Next: 3}},
		"0 of 2 caught up; 0 offsets copied, at least 7 behind":        {{State: mirror.Unreachable}, {State: mirror.Copying, Behind: 7}},
	} {
		if got := summaryOf(mirrors); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
