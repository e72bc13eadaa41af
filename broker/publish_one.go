package broker

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// ErrAlarm is what PublishOne returns where backpressure, such as a memory or disk alarm, would
// make a connection wait.
var ErrAlarm = errors.New("a memory or disk alarm stops publishers")

// PublishOne stores a message that came without a connection, such as over HTTP, in a stream that
// this node leads. It returns when the message is committed. The caller checks permissions and the
// message's size.
func (b *Broker) PublishOne(ctx context.Context, id chunk.Incarnation, message []byte, filter string) error {
	stream, exists := b.directory.View().Incarnation(id)
	if !exists {
		return replication.ErrNotLeader
	}
	if err := checkWritable(stream); err != nil {
		return err
	}
	if b.flow.stopsLeaders() {
		return ErrAlarm
	}
	waiter := new(wait.Waiter) // a local leader makes nobody wait
	leader, err := b.router.Leader(waiter, stream.VHost, stream.Name)
	if err != nil || leader.Stream.Incarnation != id || string(leader.Stream.Leader.Node) != b.config.NodeName {
		return replication.ErrNotLeader
	}
	publisher, err := leader.Declare("", func() {})
	if err != nil {
		return err
	}
	defer publisher.Close()
	one := &oneMessage{flow: b.newFlow(waiter), done: make(chan error, 1)}
	batch := batchOf(message, filter)
	batch.Sink = one
	one.flow.Add(batch, 1)
	if err := publisher.Publish(batch, nil); err != nil {
		one.Failed(batch, err)
	}
	select {
	case err := <-one.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func batchOf(message []byte, filter string) *replication.Batch {
	b := route.EmptyBatch()
	b.Received = Uptime()
	b.IDs = append(b.IDs, 0)
	b.Data = append(binary.BigEndian.AppendUint32(b.Data, uint32(len(message))), message...)
	b.Ends = append(b.Ends, uint32(len(b.Data)))
	if filter != "" {
		b.Filters = [][]byte{[]byte(filter)}
	}
	return b
}

// oneMessage receives the replica's answer for the batch of PublishOne. It counts and frees the batch even if the
// caller has stopped waiting.
type oneMessage struct {
	flow Flow
	done chan error
}

func (o *oneMessage) Confirmed(b *replication.Batch)         { o.finish(b, nil) }
func (o *oneMessage) Failed(b *replication.Batch, err error) { o.finish(b, err) }

func (o *oneMessage) finish(b *replication.Batch, err error) {
	o.flow.Finish(b, err == nil)
	o.done <- err
}
