package console

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// The log keeps a bounded number of events of each kind, and shortens their texts. An alarm whose
// text changes is still one event.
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
		if size := max(len(e.Text), len(e.Details)); size > textBytesMax+len("…") {
			t.Fatalf("an event has %d bytes", size)
		}
	}
	if want := map[string]int{eventAlarm: 1, eventResolved: 1, eventChange: perKindMax}; !maps.Equal(counts, want) {
		t.Errorf("got %v, want %v", counts, want)
	}
}

func TestEvents_readAsSentences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, n2 := newEventLog("n1"), newEventLog("n2")
		down := map[string]string{"n3 is down": "n3 is down"}
		for _, step := range []func(){
			func() { n1.Changed("ann", "leader moved", []any{"stream", "{to}", "vhost", "/", "to", "n2"}) },
			func() { n1.Changed("ann", "limits changed", []any{"vhost", "shop", "max_age", 7, "note", ""}) },
			func() { n1.Changed("ann", "drain", []any{"node", "n2", "on", false}) },
			func() { n1.Alarms(down) },
			func() { n2.Alarms(down) },
			func() { n1.elected(&catalog.Stream{VHost: "/", Name: "a"}) },
			func() { n1.elected(&catalog.Stream{VHost: "shop", Name: "b"}) },
			func() { n1.Alarms(nil) },
			func() { time.Sleep(sameWithin); n1.elected(&catalog.Stream{VHost: "/", Name: "c"}) },
			func() { n1.Alarms(down) },
		} {
			step()
			time.Sleep(time.Second)
		}
		events := append(n1.List(), n2.List()...)
		slices.SortFunc(events, func(a, b event) int { return b.Time.Compare(a.Time) })
		got := ""
		for _, e := range slices.Backward(withoutEchoes(events)) {
			got += "\n" + e.Node + "|" + e.Text + "|" + e.Details
		}
		if got != `
n1|ann moved the leader of “{to}” to “n2”|
n1|Limits changed by ann|virtual host: shop · max age: 7
n1|ann undrained node “n2”|
n2, n1|n3 is down|
n1|n1 became the leader of 2 streams|“a”, “b” in shop
n1|n3 is no longer down|
n1|n1 became the leader of “c”|
n1|n3 is down|` {
			t.Error(got)
		}
	})
}
