package kafka

import (
	"cmp"
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/wait"
)

const (
	// jobsMax bounds the requests in flight. Idempotent producers have five, and librdkafka has five for each partition.
	jobsMax = 128
	// jobBytes is the memory of a job with a small answer.
	jobBytes = 512
	// answerPieceBytes is how much of an answer is encoded at a time, if that may be far larger than its request.
	answerPieceBytes = 32 << 10
)

// job answers one request, in the writer goroutine. An error ends the connection.
type job struct {
	bytes int // the memory that it holds until it has run, beside jobBytes
	run   func() error
}

// errSendAway ends a connection after an answer, so that the client connects anew, and perhaps to another node.
var errSendAway = errors.New("the client must reconnect")

// output writes a connection's answers in the order of its requests.
type output struct {
	client *broker.Client
	socket socket.Writer
	wake   chan struct{} // makes a waiting Fetch look again

	jobs   chan job
	queued charge
	ran    chan struct{} // gets a token after each job
}

func newOutput(c *broker.Client) *output {
	wake := make(chan struct{}, 1)
	return &output{
		client: c, socket: c.NewWriter(wake), wake: wake,
		jobs: make(chan job, jobsMax), queued: charge{account: c.Account(), use: admission.Queued}, ran: make(chan struct{}, 1),
	}
}

// queue is the reader goroutine's only call. It returns when there is room for another job.
func (o *output) queue(j job) error {
	o.queued.add(jobBytes + j.bytes)
	o.jobs <- j
	for len(o.jobs) == jobsMax || o.queued.held() > o.client.Config().AnswerBytes {
		if err := o.client.Waiter().Pause(o.ran, nil); err != nil {
			return err
		}
	}
	return nil
}

// run is the writer goroutine. Between jobs, it frees what idle readers hold.
func (o *output) run(fetches *fetchHandler) {
	defer o.socket.Close()
	for {
		select {
		case j, more := <-o.jobs:
			if !more || !o.finish(j) {
				return
			}
		case <-fetches.readers.cursors.SweepDue():
			fetches.readers.cursors.Sweep()
		case <-fetches.readers.expiryDue:
			fetches.expire()
		case <-o.client.Waiter().Closed:
			return
		}
	}
}

// finish runs a job, and reports whether the connection goes on.
func (o *output) finish(j job) bool {
	err := j.run()
	if err == nil || errors.Is(err, errSendAway) {
		err = cmp.Or(o.socket.Drain(), err)
	}
	o.socket.Idle()
	o.queued.add(-jobBytes - j.bytes)
	wait.Signal(o.ran)
	if errors.Is(err, errSendAway) {
		o.client.Stop()
	} else if err != nil {
		o.client.WriteFailed(err)
	}
	return err == nil
}

// answer writes a response.
func (o *output) answer(correlation int32, a kmsg.Response) error {
	if configs, ok := a.(*kmsg.DescribeConfigsResponse); ok {
		return o.answerConfigs(correlation, configs)
	}
	tagged := a.IsFlexible() && kmsg.Key(a.Key()) != kmsg.ApiVersions // that header never changes, so that any client can read it
	o.socket.Resume()
	buf := a.AppendTo(appendAnswerHeader(o.socket.Buf, correlation, tagged))
	binary.BigEndian.PutUint32(buf, uint32(len(buf)-4))
	o.socket.Buf = buf
	return o.socket.Flush()
}

func (o *output) answerBare(token []byte) error {
	o.socket.Buf = append(binary.BigEndian.AppendUint32(o.socket.Buf, uint32(len(token))), token...)
	return o.socket.Flush()
}

// appendAnswerHeader leaves the size for the caller to fill in:
//
//	size i32 │ correlation id i32 │ tags, if flexible
func appendAnswerHeader(buf []byte, correlation int32, flexible bool) []byte {
	buf = binary.BigEndian.AppendUint32(append(buf, 0, 0, 0, 0), uint32(correlation))
	if flexible {
		return append(buf, 0)
	}
	return buf
}
