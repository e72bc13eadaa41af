package broker_test

import (
	"errors"
	"sync"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
)

var errLinkCut = errors.New("the link is cut")

// fakeLink carries requests from the entry node to the leader's at once, unless
// a test cuts it or holds it up.
type fakeLink struct {
	entry, leader *broker.Broker

	mu      sync.Mutex // guards all below
	open    bool
	holding bool         // answers, until the link is cut
	expires bool         // requests time out at their deadlines
	busy    int          // how many requests are refused because the link is full
	late    int          // how many requests time out before they are served
	count   int          // of requests
	heard   int          // of answers
	missed  route.Method // of the last request that found the link cut
	waiting map[int]func(route.Status, []byte, error)
	methods map[route.Method]int
}

func (l *fakeLink) Ask(
	_ string, method route.Method, body []byte, deadline time.Time, done func(route.Status, []byte, error),
) error {
	l.mu.Lock()
	defer l.mu.Unlock() // in the order asked
	switch {
	case !l.open:
		l.missed = method
		return errLinkCut
	case l.busy > 0:
		l.busy--
		return route.ErrPeerBusy
	case l.late > 0:
		l.late--
		go done(0, nil, errors.New("no answer in time"))
		return nil
	}
	l.count++
	if l.methods == nil {
		l.methods = map[route.Method]int{}
	}
	l.methods[method]++
	id := l.count
	l.waiting[id] = done
	if l.expires {
		time.AfterFunc(time.Until(deadline), func() { l.expire(id) })
	}
	l.leader.ServePeer(entryNode, method, append([]byte(nil), body...), func(status route.Status, answer []byte) {
		go l.answer(id, status, answer)
	})
	return nil
}

// AskInto is never called: the leader's node has no Peers, and so refuses to be watched.
func (l *fakeLink) AskInto(string, route.Method, []byte, []byte, time.Time, func(route.Status, []byte, error)) error {
	return errLinkCut
}

func (l *fakeLink) answer(id int, status route.Status, body []byte) {
	l.mu.Lock()
	done := l.waiting[id]
	if l.holding {
		done = nil
	} else {
		delete(l.waiting, id)
	}
	l.mu.Unlock()
	if done != nil {
		done(status, body, nil)
		l.mu.Lock()
		l.heard++
		l.mu.Unlock()
	}
}

func (l *fakeLink) expire(id int) {
	l.mu.Lock()
	done := l.waiting[id]
	delete(l.waiting, id)
	l.mu.Unlock()
	if done != nil {
		done(0, nil, errors.New("no answer in time"))
	}
}

// keepDeadlines lets later requests time out. It needs virtual time.
func (l *fakeLink) keepDeadlines() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expires = true
}

// answered tells whether the entry node has heard all answers.
func (l *fakeLink) answered() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.heard == l.count
}

// cut breaks the link; what waits gets no answer. It stays so until mend.
func (l *fakeLink) cut() {
	l.mu.Lock()
	lost := l.waiting
	l.open = false
	l.holding = false
	l.waiting = map[int]func(route.Status, []byte, error){}
	l.mu.Unlock()
	for _, done := range lost {
		done(0, nil, errLinkCut)
	}
	l.leader.PeerGone(entryNode)
	l.entry.PeerGone(nodeName)
}

// hold has no request answered until the link is cut.
func (l *fakeLink) hold() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holding = true
}

func (l *fakeLink) lastMissed() route.Method {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.missed
}

func (l *fakeLink) mend() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open = true
}

func (l *fakeLink) refuse(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.busy = n
}

func (l *fakeLink) timeOut(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.late = n
}

func (l *fakeLink) asked(method route.Method) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.methods[method]
}
