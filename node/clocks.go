package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
)

// groupClocks are requests for another node's clock. Nodes up to 0.1 don't know it;
// theirs come with gossip's pings.
const groupClocks = 6

// methodClock asks for a plan.OtherClock, as JSON.
const methodClock uint16 = groupClocks<<8 + 1

const (
	// clocksEvery is how often each member is asked. Until enough have answered, the
	// first questions come sooner: after clocksEveryFirst, and then each time after
	// twice as long.
	clocksEvery      = time.Second
	clocksEveryFirst = 20 * time.Millisecond
	// clockPatience bounds one question. An answer that took longer would not tell the
	// time well enough.
	clockPatience = time.Second
	// clockFresh is how long an answer is of use.
	clockFresh = 30 * time.Second
	// clocksPatience is how long the start waits for the clocks of a majority.
	clocksPatience = 2 * time.Second
	// clockShiftsMax bounds what is taken from another node. It is twice what one
	// remembers.
	clockShiftsMax = 64
)

// clocks are what the other members say of their time. The zero value knows nothing.
type clocks struct {
	n     *Node
	ahead atomic.Int64 // nanoseconds
	pair  atomic.Bool  // only two clocks are known

	mu   sync.Mutex // guards the two below
	read map[protocol.NodeID]clockAnswer
	// asked are the nodes that have not answered yet.
	asked map[protocol.NodeID]bool
}

type clockAnswer struct {
	says plan.OtherClock
	at   time.Time
}

func (k *clocks) open(n *Node) {
	k.n, k.read, k.asked = n, map[protocol.NodeID]clockAnswer{}, map[protocol.NodeID]bool{}
}

// serve answers other nodes.
func (k *clocks) serve(_ context.Context, _ protocol.NodeID, method uint16, _ []byte) (uint16, []byte) {
	if method != methodClock {
		return statusUnknown, nil
	}
	answer, err := json.Marshal(k.n.replicas.Clock())
	if err != nil {
		return statusRefused, []byte(err.Error())
	}
	return statusDone, answer
}

// run asks the other members until ctx ends.
func (k *clocks) run(ctx context.Context) {
	sooner := clocksEveryFirst
	for {
		k.askAll(ctx)
		k.compare()
		wait := clocksEvery
		if k.enough() {
			sooner = clocksEveryFirst
		} else {
			wait = min(sooner, clocksEvery)
			sooner = 2 * wait
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}

// askAll asks each member that has answered the last question.
func (k *clocks) askAll(ctx context.Context) {
	for _, node := range k.others() {
		k.mu.Lock()
		waits := k.asked[node]
		k.asked[node] = true
		k.mu.Unlock()
		if !waits {
			k.n.serving.Go(func() { k.ask(ctx, node) })
		}
	}
}

func (k *clocks) ask(ctx context.Context, node protocol.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, clockPatience)
	defer cancel()
	begun := time.Now()
	body, err := k.n.ask(ctx, node, methodClock, nil)
	now := time.Now()
	var says plan.OtherClock
	if err == nil {
		says, err = readClock(body)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.asked, node)
	if err == nil && now.Sub(begun) <= clockPatience {
		k.read[node] = clockAnswer{says.After(now.Sub(begun).Milliseconds() / 2), now}
	}
}

// readClock reads another node's answer.
func readClock(body []byte) (says plan.OtherClock, err error) {
	if err := json.Unmarshal(body, &says); err != nil {
		return says, fmt.Errorf("%w: %w", errAnswer, err)
	}
	if says.Wall <= 0 || says.Time < 0 || len(says.Shifts) > clockShiftsMax {
		return says, errAnswer
	}
	for _, s := range says.Shifts {
		if s.To < 0 || s.From < s.To {
			return says, errAnswer
		}
	}
	return says, nil
}

// others are the other members, as the catalog here shows them.
func (k *clocks) others() (list []protocol.NodeID) {
	c := k.n.metadata.opened()
	if c == nil {
		return nil
	}
	for m := range c.View().Nodes() {
		if string(m.ID) != k.n.config.NodeName {
			list = append(list, m.ID)
		}
	}
	return list
}

// now returns what is known of the members' clocks, by node.
func (k *clocks) now() map[protocol.NodeID]plan.OtherClock {
	c := k.n.metadata.opened()
	if c == nil {
		return nil
	}
	pinged, known := c.Clocks(), map[protocol.NodeID]plan.OtherClock{}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, node := range k.others() {
		answer, answered := k.read[node]
		passed := time.Since(answer.at)
		if answered && passed <= clockFresh {
			known[node] = answer.says.After(passed.Milliseconds())
		} else if wall, ok := pinged[node]; ok {
			known[node] = plan.OtherClock{Wall: chunk.Timestamp(wall.UnixMilli())}
		}
	}
	return known
}

// enough tells whether the clocks of a majority are known.
func (k *clocks) enough() bool {
	c := k.all()
	return 2*(len(c.Others)+1) > c.Members && c.Members > 0
}

// all is replication.Config's Clocks.
func (k *clocks) all() plan.Clocks {
	if k.n.metadata.opened() == nil {
		return plan.Clocks{} // who the members are is not known
	}
	c := plan.Clocks{Members: 1 + len(k.others())}
	for _, says := range k.now() { // order-free: they are sorted by what they say
		c.Others = append(c.Others, says)
	}
	return c
}

// start begins to ask the other members. It waits for the clocks of a majority, though not for
// long, because a timestamp that a leader writes by a wrong clock can't be taken back.
func (k *clocks) start(ctx context.Context) {
	if k.n.mux == nil {
		return // there are no others, and never will be
	}
	k.n.serving.Go(func() { k.run(k.n.running) })
	ctx, cancel := context.WithTimeout(ctx, clocksPatience)
	defer cancel()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for !k.enough() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			k.n.log.Warn("too few nodes say what time it is; until more do, no message is deleted for its age", "clocks", len(k.now())+1, "members", len(k.others())+1)
			return
		}
	}
}

// timeChanged is replication.Config's TimeChanged.
func (n *Node) timeChanged(change plan.TimeChange, by time.Duration) {
	switch change {
	case plan.TimeBegins:
		n.log.Info("no other node has kept the time: the age of messages is judged by the clocks as they are", "clocks", len(n.clocks.now())+1)
	case plan.TimeTaken:
		n.log.Info("another node has kept the time, which counts here too")
	case plan.TimeSet:
		n.log.Warn("most clocks were set, or this machine was suspended; messages stay for as long as they should", "by", by.String())
	}
}

// clockOffShown is how far a node's clock must be off to be a problem. Its time does
// not count from ClockSlack on; the rest is for busy machines.
const clockOffShown = 5 * time.Second

// compare notes how far this node's clock is ahead of most.
func (k *clocks) compare() {
	most, known := k.n.replicas.MostClocks()
	if !known {
		most = time.Now()
	}
	k.ahead.Store(int64(time.Since(most)))
	k.pair.Store(len(k.now()) == 1)
}

// Ahead is how far this node's clock is ahead of what most nodes' clocks say, as it
// was a second ago; 0 if too few are known. It does not wait for anything.
func (k *clocks) Ahead() time.Duration { return time.Duration(k.ahead.Load()) }

// trouble says how this node's clock differs from most; empty: it is right.
func (k *clocks) trouble() string {
	ahead, of := k.Ahead().Round(time.Second), "most nodes' clocks"
	if k.pair.Load() {
		of = "the other node's clock, which may be the wrong one"
	}
	switch {
	case ahead >= clockOffShown:
		return fmt.Sprintf("%v ahead of %s", ahead, of)
	case -ahead >= clockOffShown:
		return fmt.Sprintf("%v behind %s", -ahead, of)
	}
	return ""
}

var errAnswer = errors.New("malformed answer")
