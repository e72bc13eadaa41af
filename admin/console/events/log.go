package events

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// The kinds of an Event.
const (
	Change   = "change"
	Election = "election"
	Alarm    = "alarm"
	Resolved = "resolved"
)

const (
	// perKindMax applies to each kind, so that a wave of elections can't push out its cause.
	perKindMax   = 200
	textBytesMax = 1 << 10
)

// Event is something that a node has done or noticed.
type Event struct {
	Time time.Time `json:"time"`
	Kind string    `json:"kind"`
	Node string    `json:"node"`
	User string    `json:"user,omitempty"`
	Text string    `json:"text"`
}

// Log holds the events of one node. It is safe for concurrent use, except for Alarms.
type Log struct {
	node   string
	alarms map[string]string

	mu     sync.Mutex
	byKind map[string][]Event
}

// NewLog returns an empty Log.
func NewLog(node string) *Log { return &Log{node: node, byKind: map[string][]Event{}} }

// Changed records an operator's change. pairs holds keys and values in turn.
func (l *Log) Changed(user, message string, pairs []any) {
	var details []string
	for i := 0; i+1 < len(pairs); i += 2 {
		details = append(details, fmt.Sprintf("%v %q", pairs[i], fmt.Sprint(pairs[i+1])))
	}
	if len(details) > 0 {
		message += ": " + strings.Join(details, ", ")
	}
	l.add(Change, user, message)
}

// Elections records the elections that this node has won, except for a new stream's first.
func (l *Log) Elections(changes []catalog.Change) {
	for _, c := range changes {
		if s := c.Stream; s != nil && s.Epoch > 1 && c.Before != nil && string(s.Leader.Node) == l.node && c.Before.Leader.Node != s.Leader.Node {
			l.add(Election, "", fmt.Sprintf("%s leads %q in %q, epoch %d", l.node, s.Name, s.VHost, s.Epoch))
		}
	}
}

// Alarms records which alarms have begun or ended since the previous call. active maps a
// stable key to each alarm's text. Only one goroutine may call it.
func (l *Log) Alarms(active map[string]string) {
	for key, text := range active {
		if l.alarms[key] == "" {
			l.add(Alarm, "", text)
		}
	}
	for key, text := range l.alarms {
		if active[key] == "" {
			l.add(Resolved, "", text)
		}
	}
	l.alarms = active
}

// List returns all events in no particular order.
func (l *Log) List() (all []Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, list := range l.byKind {
		all = append(all, list...)
	}
	return all
}

func (l *Log) add(kind, user, text string) {
	if len(text) > textBytesMax {
		text = strings.ToValidUTF8(text[:textBytesMax], "") + "…"
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	list := append(l.byKind[kind], Event{time.Now(), kind, l.node, user, text})
	l.byKind[kind] = list[max(len(list)-perKindMax, 0):]
}
