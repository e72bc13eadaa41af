package console

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/admin"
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
		l.add(event{Kind: eventElection, Text: strings.Repeat("ä", textBytesMax)})
	}
	counts := map[string]int{}
	for _, e := range l.List() {
		counts[e.Kind]++
		if size := max(len(e.Text), len(e.Details)); size > textBytesMax+len("…") {
			t.Fatalf("an event has %d bytes", size)
		}
	}
	if want := map[string]int{eventAlarm: 1, eventResolved: 1, eventElection: perKindMax}; !maps.Equal(counts, want) {
		t.Errorf("got %v, want %v", counts, want)
	}
}

func TestEvents_readAsSentences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n1, n2 := newEventLog("n1"), newEventLog("n2")
		down := map[string]string{"n3 is down": "n3 is down"}
		for _, step := range []func(){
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
n2, n1|n3 is down|
n1|n1 became the leader of 2 streams|“a”, “b” in shop
n1|n3 is no longer down|
n1|n1 became the leader of “c”|
n1|n3 is down|` {
			t.Error(got)
		}
	})
}

// The page shows the newest changes of each class, so a flood of declarations hides no deletion.
func TestLatestChanges(t *testing.T) {
	all := []admin.Event{{User: "ann", Address: "10.0.0.7:4100", Port: "amqp", Node: "n2", Class: "deletion", Action: "deleted stream", VHost: "shop", Name: "orders"}}
	all = append(all, slices.Repeat([]admin.Event{{Node: "n1", Class: "routine"}}, perKindMax+1)...)
	want := event{Kind: eventChange, Node: "n2", User: "ann", Address: "10.0.0.7:4100", Port: "amqp", Text: "ann deleted stream “orders” in shop"}
	if got := latestChanges(all, ""); len(got) != perKindMax+1 || got[perKindMax] != want {
		t.Errorf("%d changes, of which the oldest is %+v", len(got), got[len(got)-1])
	}
	if got := latestChanges(all, "n2"); len(got) != 1 {
		t.Errorf("%d changes were made through n2", len(got))
	}
}
