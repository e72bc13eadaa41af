package whole

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/wait"
)

const (
	publisherName  = "orders"
	burstMax       = 6
	burstsInFlight = 3
	// resent is how many stored messages a publisher sends again after its restart.
	resent = 2
)

// flow is a stream or super stream with its publisher. Messages are numbered from 1. On a plain stream that number is the
// publishing id. On a super stream the client chooses the ids, because only then it follows the growth.
type flow struct {
	name     string
	period   time.Duration // the mean time between two bursts
	super    bool
	packs    bool          // compression.type is producer
	limit    int           // max-length-bytes, or 0
	declared chan struct{} // closed once the streams exist
	refused  atomic.Bool   // a switch may make the streams read-only

	mu       sync.Mutex // guards all below
	messages []sentMessage
	// abandoned is the last message that was sent before a disaster. The publisher does not repeat those.
	abandoned int
}

// sentMessage is what the application knows of a message.
type sentMessage struct {
	confirmed time.Time // or zero
	at        location  // zero until someone has read it
	lost      bool      // in a disaster, within the rules
}

type location struct {
	stream string
	offset uint64
}

func bodyOf(number int) []byte { return fmt.Appendf(nil, "%0*d", numberBytes, number) }

// numberIn returns 0 for a body that nobody has sent.
func numberIn(body []byte) int {
	number, _ := strconv.Atoi(string(bytes.TrimRight(body, " ")))
	return number
}

func (f *flow) publish(in *instance) error {
	c := in.open(publisherName)
	if c == nil {
		return nil
	}
	defer c.Close()
	next, err := f.resumeAt(in, c)
	if err == nil {
		err = f.sendBursts(in, c, next)
	}
	if f.refused.Load() {
		return nil
	}
	return err
}

// resumeAt returns the first message of a new process, and checks V15.
func (f *flow) resumeAt(in *instance, c *client.Client) (int, error) {
	if f.super {
		return f.sent() + 1, nil
	}
	confirmed := f.lastConfirmed(time.Now())
	id, err := c.LastPublishingID(in.signaled, f.name)
	if err != nil {
		return 0, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	last := int(id)
	if behind := last < confirmed && confirmed > f.abandoned; behind || last > len(f.messages) {
		in.fail("M3: the last publishing id of %s is %d, but %d was confirmed and %d sent", f.name, last, confirmed, len(f.messages))
	}
	return max(last-resent, f.abandoned) + 1, nil
}

func (f *flow) sendBursts(in *instance, c *client.Client, next int) error {
	var waiting sync.WaitGroup
	defer waiting.Wait()
	outcomes := make(chan error, burstsInFlight)
	for range burstsInFlight {
		outcomes <- nil
	}
	for {
		if err := <-outcomes; err != nil || in.signaled.Err() != nil {
			return err
		}
		first := next
		burst := f.compose(first, 1+in.random.IntN(burstMax))
		next += len(burst)
		sent, err := c.Send(in.life, f.name, burst...)
		if err != nil {
			return err
		}
		waiting.Go(func() {
			err := sent.Wait(in.life)
			if err == nil {
				in.events.add("messages", f.confirm(first, len(burst)))
			}
			outcomes <- err
		})
		pause := f.period * 5 / 3
		switch in.random.IntN(5) {
		case 0: // the next burst leaves before this one is confirmed
			pause = time.Millisecond
		case 1: // it arrives just after the consumers' stores, which then go into its trailer
			pause = 40 * time.Millisecond
		}
		wait.Sleep(in.signaled, around(in.random, pause))
	}
}

func (f *flow) compose(first, count int) (burst []client.Message) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for number := first; number < first+count; number++ {
		m := client.Message{Body: bodyOf(number), PublishingID: uint64(number)}
		if f.super {
			m = client.Message{Body: m.Body, RoutingKey: strconv.Itoa(number)}
		}
		if f.limit > 0 {
			m.Body = fmt.Appendf(nil, "%-*s", paddedBytes, m.Body)
		}
		for len(f.messages) < number {
			f.messages = append(f.messages, sentMessage{})
		}
		burst = append(burst, m)
	}
	return burst
}

// confirm returns how many of the messages are confirmed for the first time.
func (f *flow) confirm(first, count int) (fresh int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range count {
		if m := &f.messages[first-1+i]; m.confirmed.IsZero() {
			m.confirmed = time.Now()
			fresh++
		}
	}
	return fresh
}

func (f *flow) sent() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.messages)
}

func (m sentMessage) confirmedBy(t time.Time) bool {
	return !m.lost && !m.confirmed.IsZero() && !m.confirmed.After(t)
}

// lastConfirmed returns the highest number that was confirmed by a time, or 0.
func (f *flow) lastConfirmed(by time.Time) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, m := range slices.Backward(f.messages) {
		if m.confirmedBy(by) {
			return i + 1
		}
	}
	return 0
}

// locate notes where a reader has found a message, and checks V2 and V4.
func (f *flow) locate(number int, at location) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if number < 1 || number > len(f.messages) {
		return fmt.Errorf("nobody has sent the message at %v", at)
	}
	m := &f.messages[number-1]
	if m.at != (location{}) && m.at != at {
		return fmt.Errorf("message %d is both at %v and at %v", number, m.at, at)
	}
	m.at = at
	return nil
}
