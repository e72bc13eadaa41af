package usertext

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
)

func TestCheckPast(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for ms, want := range map[int64]string{
		now.UnixMilli():                       "<nil>",
		now.AddDate(-30, 0, 0).UnixMilli():    "<nil>",
		now.Add(clockSlack).UnixMilli():       "<nil>",
		now.Add(15 * time.Minute).UnixMilli(): "2026-03-01T12:15:00Z is in the future",
		now.Unix():                            "1970-01-21T12:19:26Z; a number counts milliseconds since 1970, not seconds",
		now.UnixMicro():                       "not microseconds",
		now.UnixNano():                        "nanoseconds",
		math.MaxInt64:                         "nanoseconds",
		math.MinInt64:                         "not seconds",
	} {
		if got := fmt.Sprint(CheckPast(ms, now)); !strings.Contains(got, want) {
			t.Errorf("%d: got %q, want %q", ms, got, want)
		}
	}
}
