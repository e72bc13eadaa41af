package kafka

import (
	"sync/atomic"
	"time"
)

const (
	// produceVersionMin is the first version with today's record batches. The port announces the older ones too,
	// because librdkafka before 2.11 otherwise does not compress.
	produceVersionMin = 3
	// producedMax bounds the topics of one Produce, and their partitions together.
	producedMax = 10_000
	// outcomeBytes is the memory for one of them until it is answered.
	outcomeBytes = 400
)

// produce is a Produce request without its records.
type produce struct {
	version  int16
	acks     int16
	timeout  time.Duration
	refusal  error // of the whole request
	arrived  time.Time
	outcomes []*outcome
	bytes    int // its memory

	unfinished atomic.Int32  // counts the outcomes, and the request itself while it is being read
	done       chan struct{} // closed when that reaches 0
}

// readProduce reads the body of a Produce, and calls publish as soon as each batch has arrived. It skips a batch that is
// too large, so that the client gets an answer. After a disconnect it would send the same request for ever.
//
//	transactional id, from version 3 │ acks i16 │ timeout in ms i32 │ topics: name │ partitions: number i32 │ batch
func readProduce(in *input, version int16, batchBytesMax int, publish func(o *outcome, batch []byte) error) *produce {
	p := &produce{version: version, done: make(chan struct{})}
	p.unfinished.Add(1)
	defer p.finishOne()
	transactional := version >= produceVersionMin && in.text() != ""
	p.acks = in.int16()
	p.timeout = time.Duration(in.int32()) * time.Millisecond
	switch {
	case version < produceVersionMin:
		p.refusal = refuse(unsupportedVersion, "the producer uses the message format of Kafka 0.10 or older")
	case transactional:
		p.refusal = errTransactions
	case p.acks < -1 || p.acks > 1:
		p.refusal = refuse(invalidRequiredAcks, "acks is %d: use all, 1 or 0", p.acks)
	}
	for topics := readCount(in, producedMax); topics > 0 && in.err == nil; topics-- {
		name := in.text()
		if p.bytes += len(name); p.bytes > requestBytesMax {
			in.fail("its topics' names have more than %d bytes", requestBytesMax)
		}
		for partitions := readCount(in, producedMax-len(p.outcomes)); partitions > 0 && in.err == nil; partitions-- {
			at := topicPartition{topic: name, partition: in.int32()}
			o := &outcome{key: producerKey{topicPartition: at, id: noProducer}, silent: p.acks == 0, request: p}
			p.unfinished.Add(1)
			p.outcomes = append(p.outcomes, o)
			in.frames.Assembled += outcomeBytes
			batch, err := readBatch(in, batchBytesMax, p.refusal)
			if err == nil {
				err = publish(o, batch)
			}
			if err != nil {
				o.finish(err)
			}
			in.skipTags()
		}
		in.skipTags()
	}
	in.skipTags()
	in.skip(in.left)
	in.frames.PassOn(outcomeBytes * len(p.outcomes))
	p.bytes += outcomeBytes * len(p.outcomes)
	p.arrived = time.Now()
	return p
}

func readCount(in *input, most int) int {
	n := in.length()
	if n > most {
		in.fail("a Produce has more than %d topics or partitions", producedMax)
	}
	return n
}

func readBatch(in *input, bytesMax int, refusal error) ([]byte, error) {
	size := in.length()
	if refusal == nil && size > bytesMax {
		refusal = batchTooLarge(bytesMax)
	}
	if refusal != nil {
		in.skip(size)
		return nil, refusal
	}
	batch := in.take(size)
	return batch, in.err
}
