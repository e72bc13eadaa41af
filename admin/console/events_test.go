package console

import (
	"maps"
	"strings"
	"testing"
)

func TestEventLog(t *testing.T) {
	l := newEventLog("n1")
	l.Alarms(map[string]string{"clock": "5 s ahead"})
	l.Alarms(map[string]string{"clock": "6 s ahead"})
	l.Alarms(nil)
	for range perKindMax + 1 {
		l.Changed("ann", "permission set", []any{"read", strings.Repeat("ä", textBytesMax)})
	}
	counts := map[string]int{}
	for _, e := range l.List() {
		counts[e.Kind]++
		if len(e.Text) > textBytesMax+len("…") {
			t.Fatalf("an event has %d bytes", len(e.Text))
		}
	}
	if want := map[string]int{eventAlarm: 1, eventResolved: 1, eventChange: perKindMax}; !maps.Equal(counts, want) {
		t.Errorf("got %v, want %v", counts, want)
	}
}
