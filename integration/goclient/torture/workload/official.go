package workload

import (
	"errors"
	"net/rpc"
	"os"
	"os/exec"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// These clients use RabbitMQ's Go client through library.go. They reconnect by themselves, because
// the backoff of its package ha is longer than the time between two faults.

// child is the process of one session. After a failed call, all later calls fail.
type child struct {
	calls *rpc.Client
	err   error
}

func (c *child) call(method string, in payload) (payload, error) {
	if c.err == nil {
		var out payload
		select {
		case done := <-c.calls.Go("library."+method, in, &out, nil).Done:
			c.err = done.Error
			return out, c.err
		case <-time.After(2 * timeout):
			c.err = errNoAnswer
		}
	}
	return payload{}, c.err
}

// dialOfficial starts a child and connects it to any node. The first call reports a failure.
func (s *session) dialOfficial() *child {
	program, err := os.Executable()
	process := exec.Command(program)
	process.Env = append(os.Environ(), libraryVariable+"="+s.stream.Name)
	in, inErr := process.StdinPipe()
	out, outErr := process.StdoutPipe()
	if err := errors.Join(err, inErr, outErr, process.Start()); err != nil {
		return &child{err: err}
	}
	s.disconnect = func() {
		_ = process.Process.Kill() // it may have ended
		_ = process.Wait()
		s.sleep(time.Second) // starting a process is too costly for the usual pace
	}
	c := &child{calls: rpc.NewClient(pipes{out, in})}
	_, c.err = c.call("Connect", payload{Name: s.nextNode().stream})
	return c
}

func declareOfficial(s *session, reference string) (*publisher, error) {
	c := s.dialOfficial()
	p := newPublisher(s, reference)
	p.send = func(op *history.Op, bodies [][]byte) (bool, error) {
		batch := op.Messages[0]
		_, err := c.call("Publish", payload{Number: int64(batch.First), Bodies: bodies})
		for id := batch.First; err == nil && id <= batch.Last(); id++ {
			p.answers <- answer{id, history.OK}
		}
		return false, err
	}
	_, err := c.call("Declare", payload{Name: reference})
	return p, err
}

// officialConsumer follows the stream, and reconnects when messages stop coming.
func officialConsumer() behaviour {
	var next uint64
	return func(s *session) error {
		c := s.dialOfficial()
		s.subscribing(next, "", "")
		_, err := c.call("Subscribe", payload{Number: int64(next)})
		for err == nil && s.ctx.Err() == nil {
			var got payload
			if got, err = c.call("Receive", payload{}); err == nil {
				op := s.begin(history.Deliver, "")
				op.Offset = uint64(got.Number)
				op.Messages = appendMessage(nil, got.Bodies[0])
				s.record(op, history.OK, nil)
				s.progress(op)
				next = op.Offset + 1
			}
		}
		return err
	}
}

func officialOffsetWriter(values func() uint64) behaviour {
	const reference = "single"
	return func(s *session) error {
		c := s.dialOfficial()
		store := func(value uint64) error {
			_, err := c.call("Store", payload{Name: reference, Number: int64(value)})
			return err
		}
		return s.writeOffsets(reference, values, store, func() (uint64, error) {
			got, err := c.call("Query", payload{Name: reference})
			return uint64(got.Number), err
		})
	}
}
