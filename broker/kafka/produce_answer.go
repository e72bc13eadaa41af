package kafka

import (
	"cmp"
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/kafka"
)

const (
	// unknownBase is the base offset of a batch that was stored before, if the node does not remember where.
	// Clients count on from the base even if it is -1, so it lies too far below zero for any record to reach 0.
	unknownBase = -1 << 40
	// produceTimeoutMin lets a batch commit although the client has set no timeout.
	produceTimeoutMin = time.Second
)

var (
	errDuplicate = refuse(duplicateSequenceNumber, "the batch is stored already")
	errTimedOut  = refuse(requestTimedOut, "the batch was not committed in time, and may still be stored")
)

var keylessMessage = "a compact topic needs a key"

// outcome is the result of one batch.
type outcome struct {
	key      producerKey
	sequence int32
	silent   bool            // its request has acks=0
	stream   *catalog.Stream // nil if it was not found

	request *produce

	done   atomic.Bool // the fields below are set
	base   int64
	stored chunk.Timestamp // or 0 if the leader has not told it
	err    error
}

func (o *outcome) finish(err error) {
	o.err = err
	o.done.Store(true)
	o.request.finishOne()
}

// result is for an outcome that has been awaited.
func (o *outcome) result() error {
	if !o.done.Load() {
		return errTimedOut
	}
	return o.err
}

func (p *produce) finishOne() {
	if p.unfinished.Add(-1) == 0 {
		close(p.done)
	}
}

// await waits for all batches at once, because the answer needs them all.
func (p *produce) await(timeout <-chan time.Time, closed <-chan struct{}) {
	select {
	case <-p.done:
	case <-timeout:
	case <-closed:
	}
}

// answer waits for the batches, in the writer goroutine. acks=1 waits for the quorum too.
func (p *produce) answer(out *output, correlation int32, owed resends) error {
	c := out.client
	if p.acks == 0 {
		return p.awaitSilently(c)
	}
	p.await(time.After(max(p.timeout, produceTimeoutMin)-time.Since(p.arrived)), c.Waiter().Closed)
	a := &kmsg.ProduceResponse{Version: p.version}
	leaders := &leaders{client: c}
	var afterwards error
	answers := make([]kmsg.ProduceResponseTopicPartition, len(p.outcomes))
	for i, o := range p.outcomes {
		err := owed.review(o.key, o.sequence, o.result())
		if len(a.Topics) == 0 || a.Topics[len(a.Topics)-1].Topic != o.key.topic {
			a.Topics = append(a.Topics, kmsg.ProduceResponseTopic{Topic: o.key.topic, Partitions: answers[i:i]})
		}
		t := &a.Topics[len(a.Topics)-1]
		answer := o.describe(err)
		if err == nil && o.stream.Kafka.UsesAppendTime() {
			answer.LogAppendTime = o.appendTime(leaders)
		}
		t.Partitions = append(t.Partitions, answer)
		unreachable := err != nil && o.stream != nil && isServedElsewhere(c, o.stream)
		if unreachable || errors.Is(err, errSwitched) {
			afterwards = errSendAway
		}
	}
	return cmp.Or(out.answer(correlation, a), afterwards)
}

// awaitSilently serves acks=0, where only a disconnect can tell the client of a failure.
func (p *produce) awaitSilently(c *broker.Client) error {
	p.await(nil, c.Waiter().Closed)
	for _, o := range p.outcomes {
		if err := o.result(); err != nil && !errors.Is(err, errDuplicate) {
			c.Lost("records of a producer with acks=0 may be lost", "topic", shorten(o.key.topic), "partition", o.key.partition, "error", textOf(err))
			return errSendAway
		}
	}
	return nil
}

// appendTime returns when a confirmed batch was stored. The leader remembers only the offset of a resent batch, so its
// time is read from the log. If that fails, or retention has deleted the batch, the result is -1 for "unknown".
func (o *outcome) appendTime(leaders *leaders) int64 {
	if o.stored != 0 {
		return int64(o.stored)
	}
	var header chunk.Header
	err := leaders.retry(func() (err error) {
		header, err = readHeader(leaders.client, o.stream, chunk.Offset(o.base))
		return err
	})
	if err != nil || int64(header.BaseOffset) > o.base {
		return -1
	}
	return int64(header.Timestamp)
}

func (o *outcome) describe(err error) kmsg.ProduceResponseTopicPartition {
	a := kmsg.NewProduceResponseTopicPartition()
	a.Partition = o.key.partition
	a.ErrorCode = codeOf(err, notLeaderOrFollower)
	a.ErrorMessage = messageOf(err)
	a.LogStartOffset = 0                                     // at -1, Java retries unknownProducerID for ever instead of raising its epoch
	if o.stream != nil && a.ErrorCode != unknownProducerID { // at a higher start, Java would restart its sequences in the same epoch
		a.LogStartOffset = int64(o.stream.Start().Before)
	}
	if keyless, ok := errors.AsType[*kafka.KeylessError](err); ok { // clients then tell these records from the rest of their batch
		for _, index := range keyless.Indexes {
			a.ErrorRecords = append(a.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: index, ErrorMessage: &keylessMessage})
		}
	}
	switch a.ErrorCode {
	case 0:
		a.BaseOffset = o.base
	case duplicateSequenceNumber:
		a.BaseOffset = unknownBase
	default:
		a.BaseOffset = -1
	}
	return a
}
