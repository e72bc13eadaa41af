package saving

import (
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// A new cluster with a short interval must not take a slower one for dead.
func TestStatement_interval(t *testing.T) {
	for want, s := range map[time.Duration]Statement{
		time.Hour:   {IntervalMillis: 3_600_000},
		time.Minute: {Time: 1_240_000, Manifest: UploadStatus{Time: 1_000_000, ClockMillis: 360_000}},
		time.Second: {},
	} {
		if got := s.interval(catalog.Lease{Serial: 11}, time.Second); got != want {
			t.Errorf("%+v gives %v, want %v", s, got, want)
		}
	}
}
