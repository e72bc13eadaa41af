package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
)

// This file lists what has happened recently. Each node keeps its elections and alarms in memory,
// so a restart empties them. Users' changes come from the catalog.

// The kinds of an event.
const (
	eventChange   = "change"
	eventElection = "election"
	eventAlarm    = "alarm"
	eventResolved = "resolved"
)

const (
	// perKindMax bounds the events of each kind and each class of changes, so that a burst of events can't
	// evict the one that caused it.
	perKindMax   = 200
	textBytesMax = 1 << 10
	// sameWithin is how close events must be to count as one.
	sameWithin = 15 * time.Second
	downSuffix = " is down"
)

// event is something that a node has done or noticed.
type event struct {
	Time time.Time `json:"time"`
	Kind string    `json:"kind"`
	Node string    `json:"node"`
	User string    `json:"user,omitempty"`
	// Address and Port say from where the user has made a change.
	Address string `json:"address,omitempty"`
	Port    string `json:"port,omitempty"`
	Text    string `json:"text"`
	// Details has what the text leaves out.
	Details string `json:"details,omitempty"`

	streams int // of an election
}

// eventLog holds the events of one node. It is safe for concurrent use, except for Alarms.
type eventLog struct {
	node   string
	alarms map[string]string

	mu     sync.Mutex
	byKind map[string][]event
}

// newEventLog returns an empty eventLog.
func newEventLog(node string) *eventLog { return &eventLog{node: node, byKind: map[string][]event{}} }

// Elections records the elections that this node has won, except for a new stream's first.
func (l *eventLog) Elections(changes []catalog.Change) {
	for _, c := range changes {
		if s := c.Stream; s != nil && s.Epoch > 1 && c.Before != nil && string(s.Leader.Node) == l.node && c.Before.Leader.Node != s.Leader.Node {
			l.elected(s)
		}
	}
}

// elected merges a burst of elections, as in a failover, into one event.
func (l *eventLog) elected(s *catalog.Stream) {
	name := catalog.Quoted(s.Name)
	if s.VHost != "/" {
		name += " in " + s.VHost
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.byKind[eventElection]
	if len(list) == 0 || time.Since(list[len(list)-1].Time) > sameWithin {
		l.addLocked(event{Kind: eventElection, Text: l.node + " became the leader of " + name, streams: 1})
		return
	}
	last := &list[len(list)-1]
	names := cmp.Or(last.Details, strings.TrimPrefix(last.Text, l.node+" became the leader of "))
	last.streams++
	last.Text = fmt.Sprintf("%s became the leader of %d streams", l.node, last.streams)
	last.Details = shortened(names + ", " + name)
}

// Alarms records which alarms have begun or ended since the previous call. active maps a
// stable key to each alarm's text. Only one goroutine may call it.
func (l *eventLog) Alarms(active map[string]string) {
	for key, text := range active {
		if l.alarms[key] == "" {
			l.add(event{Kind: eventAlarm, Text: text})
		}
	}
	for key, text := range l.alarms {
		if active[key] != "" {
			continue
		}
		if node, ok := strings.CutSuffix(key, downSuffix); ok {
			l.add(event{Kind: eventResolved, Text: node + " is no longer down"})
		} else {
			l.add(event{Kind: eventResolved, Text: "This has ended: " + text})
		}
	}
	l.alarms = active
}

// List returns all events in no particular order.
func (l *eventLog) List() (all []event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, list := range l.byKind {
		all = append(all, list...)
	}
	return all
}

func (l *eventLog) add(e event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addLocked(e)
}

func (l *eventLog) addLocked(e event) {
	e.Time = time.Now()
	e.Node = l.node
	e.Text = shortened(e.Text)
	e.Details = shortened(e.Details)
	list := append(l.byKind[e.Kind], e)
	l.byKind[e.Kind] = list[max(len(list)-perKindMax, 0):]
}

func shortened(text string) string {
	if len(text) <= textBytesMax {
		return text
	}
	return strings.ToValidUTF8(text[:textBytesMax], "") + "…"
}

// latestChanges returns the newest changes of each class, newest first. If node is set, it returns only
// the changes made through that node.
func latestChanges(all []admin.Event, node string) (list []event) {
	counts := map[string]int{}
	for _, e := range slices.Backward(all) {
		if node != "" && e.Node != node || counts[e.Class] == perKindMax {
			continue
		}
		counts[e.Class]++
		text := e.User + " " + e.Change()
		if e.VHost != "" && e.VHost != "/" && e.VHost != e.Name {
			text += " in " + e.VHost
		}
		list = append(list, event{Time: e.Time, Kind: eventChange, Node: e.Node, User: e.User, Address: e.Address, Port: e.Port, Text: text, Details: e.Details})
	}
	return list
}

// withoutEchoes joins an alarm that several nodes have noticed into one event. The events are sorted, newest first.
func withoutEchoes(events []event) []event {
	joined := []event{}
	latest := map[string]int{}
	for _, e := range events {
		i, seen := latest[e.Text]
		if seen && joined[i].Time.Sub(e.Time) <= sameWithin && !slices.Contains(strings.Split(joined[i].Node, ", "), e.Node) {
			joined[i].Node += ", " + e.Node
			continue
		}
		if e.Kind == eventAlarm || e.Kind == eventResolved {
			latest[e.Text] = len(joined)
		}
		joined = append(joined, e)
	}
	return joined
}
