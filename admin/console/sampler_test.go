package console

import (
	"testing"
	"time"
)

// Only the watched and the busiest streams keep a history.
func TestChooseRecorded(t *testing.T) {
	watched, quiet := &streamRate{watched: time.Now()}, &streamRate{busy: 1, history: &series{}}
	streams := []*streamRate{quiet, watched}
	for range recordedMax - 1 {
		streams = append(streams, &streamRate{busy: 2})
	}
	chooseRecorded(streams)
	for _, s := range streams {
		if (s.history == nil) != (s == quiet) {
			t.Errorf("wrong choice for %+v", s)
		}
	}
}
