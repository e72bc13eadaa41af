// Package notices remembers for a while what applications have done wrong, so that a node can report it.
//
// It is for events that leave no state behind, such as a dropped message. A condition that lasts needs no notice,
// because whoever asks can check it. The list outlasts connections and leaderships, but not the process.
package notices

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// A Kind is a problem code, and how long its notices last. That time must let an alert fire, and an operator look.
type Kind struct {
	Code  string
	Lasts time.Duration
}

// A Subject is a consumer or a publisher of a stream. Name may be empty.
type Subject struct {
	Stream uint64 // its incarnation
	Name   string
}

// A Notice is the latest report of a kind about a subject. Its text must not change once it is reported.
type Notice struct {
	Kind    Kind
	Subject Subject
	Text    fmt.Stringer

	at time.Time
}

// Text is a text that needs no formatting.
type Text string

func (t Text) String() string { return string(t) }

// ofKindMax is more than a status names, and keeps one kind from pushing out the others.
const ofKindMax = 100

// A List holds the notices of a node. Any goroutine may use it. The zero value is ready.
type List struct {
	mu      sync.Mutex
	notices []Notice
}

// Report adds or renews a notice, and reports whether the list has grown. text gets the subject's previous text or nil, so
// that it can count on. It runs under the list's lock.
//
// A full kind drops its least recently reported notice, because that one is the likeliest to be mended.
func (l *List) Report(kind Kind, subject Subject, text func(previous fmt.Stringer) fmt.Stringer) (added bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.expire(now)
	ofKind, oldest := 0, -1
	for i := range l.notices {
		switch n := &l.notices[i]; {
		case n.Kind != kind:
		case n.Subject == subject:
			n.Text = text(n.Text)
			n.at = now
			return false
		default:
			ofKind++
			if oldest < 0 || n.at.Before(l.notices[oldest].at) {
				oldest = i
			}
		}
	}
	if ofKind == ofKindMax {
		l.notices = slices.Delete(l.notices, oldest, oldest+1)
	}
	l.notices = append(l.notices, Notice{Kind: kind, Subject: subject, Text: text(nil), at: now})
	return ofKind < ofKindMax
}

// Set is Report for a text that does not depend on the previous one.
func (l *List) Set(kind Kind, subject Subject, text fmt.Stringer) {
	l.Report(kind, subject, func(fmt.Stringer) fmt.Stringer { return text })
}

// Current returns the notices that have not expired, in the order of their first reports.
func (l *List) Current() []Notice {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expire(time.Now())
	return slices.Clone(l.notices)
}

func (l *List) expire(now time.Time) {
	l.notices = slices.DeleteFunc(l.notices, func(n Notice) bool { return now.Sub(n.at) > n.Kind.Lasts })
}
