package console

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file records what has happened on this node recently.
//
// It keeps the latest changes by operators, elections and alarms in memory. It is no audit
// trail: a restart empties it. The node's log has the lasting record.

// The kinds of an event.
const (
	eventChange   = "change"
	eventElection = "election"
	eventAlarm    = "alarm"
	eventResolved = "resolved"
)

const (
	// perKindMax applies to each kind, so that a wave of elections can't push out its cause.
	perKindMax   = 200
	textBytesMax = 1 << 10
)

// event is something that a node has done or noticed.
type event struct {
	Time time.Time `json:"time"`
	Kind string    `json:"kind"`
	Node string    `json:"node"`
	User string    `json:"user,omitempty"`
	Text string    `json:"text"`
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

// Changed records an operator's change. pairs holds keys and values in turn.
func (l *eventLog) Changed(user, message string, pairs []any) {
	var details []string
	for i := 0; i+1 < len(pairs); i += 2 {
		details = append(details, fmt.Sprintf("%v %q", pairs[i], fmt.Sprint(pairs[i+1])))
	}
	if len(details) > 0 {
		message += ": " + strings.Join(details, ", ")
	}
	l.add(eventChange, user, message)
}

// Elections records the elections that this node has won, except for a new stream's first.
func (l *eventLog) Elections(changes []catalog.Change) {
	for _, c := range changes {
		if s := c.Stream; s != nil && s.Epoch > 1 && c.Before != nil && string(s.Leader.Node) == l.node && c.Before.Leader.Node != s.Leader.Node {
			l.add(eventElection, "", fmt.Sprintf("%s leads %q in %q, epoch %d", l.node, s.Name, s.VHost, s.Epoch))
		}
	}
}

// Alarms records which alarms have begun or ended since the previous call. active maps a
// stable key to each alarm's text. Only one goroutine may call it.
func (l *eventLog) Alarms(active map[string]string) {
	for key, text := range active {
		if l.alarms[key] == "" {
			l.add(eventAlarm, "", text)
		}
	}
	for key, text := range l.alarms {
		if active[key] == "" {
			l.add(eventResolved, "", text)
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

func (l *eventLog) add(kind, user, text string) {
	if len(text) > textBytesMax {
		text = strings.ToValidUTF8(text[:textBytesMax], "") + "…"
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	list := append(l.byKind[kind], event{time.Now(), kind, l.node, user, text})
	l.byKind[kind] = list[max(len(list)-perKindMax, 0):]
}
