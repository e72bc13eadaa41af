package peers

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shapeBytesMax ends a round of producing early, before Kafka's unsynced data makes the kernel slow it down.
const shapeBytesMax = 300_000_000

// The places of fields in a record batch.
const (
	batchLengthAt    = 8
	batchLengthFrom  = 12
	batchCRCAt       = 17
	batchCRCFrom     = 21
	batchLastDeltaAt = 23
	batchFirstTimeAt = 27
	batchMaxTimeAt   = 35
	batchProducerAt  = 43
	batchEpochAt     = 51
	batchSequenceAt  = 53
	batchCountAt     = 57
	batchRecordsAt   = 61
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// producers send keyed records with acks=all.
type producers struct {
	clients int
	window  int // requests in flight
	records int // in a batch
	size    int // of a value
	width   int // the batches of a request; 0 means one for each partition of the leader
	every   time.Duration
	repeats bool // they are not idempotent
}

func (s producers) produce(t *wideTopic) task {
	t.beforeRound = func() { touchMemory(t.t, shapeBytesMax) }
	return s.produceUpTo(t, shapeBytesMax)
}

func (s producers) fill(t *wideTopic, bytes int) {
	s.produceUpTo(t, bytes)(time.Now().Add(time.Hour), new(atomic.Uint64))
}

func (s producers) produceUpTo(t *wideTopic, bytesMax int) task {
	var all []task
	batch := s.newBatch()
	for range s.clients {
		id := s.newProducerID(t)
		for addr, led := range t.ledBy {
			p := s.newProducer(t, led, batch, id)
			all = append(all, p.sendOn(t.dialKafka(addr), uint64(bytesMax*s.records/len(batch))))
		}
	}
	return together(all...)
}

func (s producers) newProducerID(t *wideTopic) (id int64) {
	if s.repeats {
		return -1
	}
	c := t.dialKafka(t.addrs[0])
	defer c.Close()
	await(t.t, "a producer's id", func() error {
		answer := exchange[*kmsg.InitProducerIDResponse](c, &kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1})
		id = answer.ProducerID
		return kerr.ErrorForCode(answer.ErrorCode)
	})
	return id
}

func (s producers) newBatch() []byte {
	random := rand.NewChaCha8([32]byte{})
	b := kmsg.RecordBatch{
		Magic: 2, PartitionLeaderEpoch: -1, LastOffsetDelta: int32(s.records - 1), NumRecords: int32(s.records),
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
	}
	for i := range s.records {
		r := kmsg.Record{OffsetDelta: int32(i), Key: fmt.Appendf(nil, "user-%07d", random.Uint64()%1e6), Value: make([]byte, s.size)}
		_, _ = random.Read(r.Value) // it never fails
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b.Records = r.AppendTo(b.Records)
	}
	b.Length = int32(batchRecordsAt - batchLengthFrom + len(b.Records))
	return b.AppendTo(nil)
}

// A rawProducer sends one frame again and again, with new partitions, times and sequences.
type rawProducer struct {
	producers
	id         int64
	frame      []byte
	numbers    [][]byte // where the frame names the partition of each batch
	batches    [][]byte // in the frame
	partitions []int32
	sequences  []int32 // of each of partitions
	turn       int
}

func (s producers) newProducer(t *wideTopic, partitions []int32, batch []byte, id int64) *rawProducer {
	if s.width == 0 {
		s.width = len(partitions)
	}
	topic := kmsg.ProduceRequestTopic{Topic: t.name, Partitions: slices.Repeat([]kmsg.ProduceRequestTopicPartition{{Records: batch}}, s.width)}
	p := &rawProducer{producers: s, id: id, partitions: partitions, sequences: make([]int32, len(partitions)), turn: rand.N(len(partitions))}
	p.frame = frameOf(&kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 100_000, Topics: []kmsg.ProduceRequestTopic{topic}})
	before := 4 + len(binary.AppendUvarint(nil, uint64(len(batch)+1))) // the partition's number, and the batch's length
	for at := bytes.Index(p.frame, batch); len(p.batches) < s.width; at += len(batch) + 1 + before {
		p.numbers = append(p.numbers, p.frame[at-before:])
		p.batches = append(p.batches, p.frame[at:at+len(batch)])
	}
	return p
}

func (p *rawProducer) nextFrame() []byte {
	be, millis := binary.BigEndian, uint64(time.Now().UnixMilli())
	for i, batch := range p.batches {
		p.turn = (p.turn + 1) % len(p.partitions)
		be.PutUint32(p.numbers[i], uint32(p.partitions[p.turn]))
		be.PutUint64(batch[batchFirstTimeAt:], millis)
		be.PutUint64(batch[batchMaxTimeAt:], millis)
		if !p.repeats {
			be.PutUint64(batch[batchProducerAt:], uint64(p.id))
			be.PutUint16(batch[batchEpochAt:], 0)
			be.PutUint32(batch[batchSequenceAt:], uint32(p.sequences[p.turn]))
			p.sequences[p.turn] += int32(p.records)
		}
		be.PutUint32(batch[batchCRCAt:], crc32.Checksum(batch[batchCRCFrom:], castagnoli))
	}
	return p.frame
}

// sendOn returns a task that also ends when all producers together have stored more than recordsMax.
func (p *rawProducer) sendOn(c *kafkaConn, recordsMax uint64) task {
	answer := &kmsg.ProduceResponse{Version: 9}
	return func(until time.Time, done *atomic.Uint64) {
		inFlight := 0
		receive := func() {
			c.receive(answer)
			for _, partition := range answer.Topics[0].Partitions {
				checkCode(c.t, partition.ErrorCode)
			}
			done.Add(uint64(p.width * p.records))
			inFlight--
		}
		for due := time.Now(); time.Now().Before(until) && done.Load() <= recordsMax; due = due.Add(p.every) {
			time.Sleep(time.Until(due))
			c.send(p.nextFrame())
			if inFlight++; inFlight == p.window {
				receive()
			}
		}
		for inFlight > 0 {
			receive()
		}
	}
}
