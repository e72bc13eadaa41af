package hosting

import (
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// A day passes in steps of a second, with a restart in the middle.
func TestCountdown_continuesAfterARestart(t *testing.T) {
	const day, restartAt = 24 * time.Hour, 12*time.Hour + 7*time.Minute
	d := &catalog.Deleted{Stream: &catalog.Stream{Incarnation: 1}, LeftMillis: day.Milliseconds()}
	var c countdown
	var now, started time.Duration
	writes := 0
	for ; d.LeftMillis > 0 && now < 2*day; now += time.Second {
		if now == restartAt {
			c = countdown{}
			started = now
		}
		for _, due := range c.advance([]*catalog.Deleted{d}, now-started) {
			d.LeftMillis = due.LeftMillis
			writes++
		}
	}
	if now < day || now > day+saveEvery || writes > int(day/saveEvery)+1 {
		t.Errorf("it expired after %v and %d writes", now, writes)
	}
}
