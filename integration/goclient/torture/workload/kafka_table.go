package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/integration/tables"
)

const (
	tableTopic = "table"
	// TableStream is the only partition of a compact topic. It is not among the history's streams, because their checkers
	// demand every message. Its readers compare their tables themselves, and record only the result.
	TableStream = tableTopic + "-0"
	// tombstoneTime is shorter than most faults, so that a returning replica has missed tombstones.
	tombstoneTime = 2 * time.Second
)

// table is that topic's producer.
type table struct {
	tables.Writer
	acknowledged atomic.Uint64 // the offset after the last such record
}

func (w *Workload) startTable(pace time.Duration) {
	stream := &history.Stream{Name: TableStream}
	if err := (&session{Workload: w, stream: stream, pace: pace}).createTable(); err != nil {
		w.t.Fatal(err)
	}
	w.table = &table{Writer: tables.Writer{Keys: 2000, ValueBytes: 100}}
	w.start(stream, "table producer", pace, w.table.produce)
	w.start(stream, "Kafka table reader", 5*pace, w.table.reader((*session).readKafkaTable))
	w.start(stream, "table reader", 3*pace, w.table.reader(func(s *session, ctx context.Context, take func(tables.Message) bool) error {
		return s.readTable(ctx, s.randomNode(), take)
	}))
}

func (s *session) createTable() error {
	c, err := s.openKafka(theLeader)
	if err != nil {
		return err
	}
	defer c.Close()
	topic := kmsg.CreateTopicsRequestTopic{Topic: tableTopic, NumPartitions: 1, ReplicationFactor: int16(len(s.cluster.Nodes))}
	for _, config := range [][2]string{
		{"cleanup.policy", "compact"}, {"segment.ms", "1000"}, {"min.cleanable.dirty.ratio", "0.1"}, {"delete.retention.ms", fmt.Sprint(tombstoneTime.Milliseconds())},
		{"max.compaction.lag.ms", "60000"}, // a bucket then gets new generations, however small the topic is
	} {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: config[0], Value: &config[1]})
	}
	answer, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: 30_000}).RequestWith(s.ctx, c)
	if err != nil {
		return fmt.Errorf("create the compact topic: %w", err)
	}
	return kerr.ErrorForCode(answer.Topics[0].ErrorCode)
}

// produce resends until each record is stored, so the records' offsets are known beforehand.
func (t *table) produce(s *session) error {
	c, err := s.openKafka(theLeader, kgo.DefaultProduceTopic(tableTopic), kgo.WithCompressor(newAnyCodec()), kgo.ProducerBatchMaxBytes(packedBatchBytes), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(s.ctx, c.Close)()
	for s.pause() {
		op := s.begin(history.Publish, "")
		var records []*kgo.Record
		for range 1 + rand.N(kafkaBurstMax) {
			m := t.Next()
			records = append(records, &kgo.Record{Key: m.Key, Value: m.Value})
		}
		if err := c.ProduceSync(context.Background(), records...).FirstErr(); err != nil {
			if s.ctx.Err() == nil {
				s.recordTable(history.Table{}, fmt.Errorf("T2: the producer fails: %w", err))
			}
			<-s.ctx.Done()
			return nil
		}
		t.acknowledged.Store(uint64(len(t.Written())))
		s.progress(op)
	}
	return nil
}

// reader reads the topic to its end. It judges a reading that ends in half of tombstoneTime, which leaves the other half for
// a change between replicas whose cleaners differ.
func (t *table) reader(read func(s *session, ctx context.Context, take func(tables.Message) (more bool)) error) behaviour {
	return func(s *session) error {
		ctx, cancel := context.WithTimeout(s.ctx, tombstoneTime/2)
		defer cancel()
		op := s.begin(history.Deliver, "")
		var got []tables.Message
		return read(s, ctx, func(m tables.Message) bool {
			got = append(got, m)
			written := t.Written()
			if m.Offset+1 < uint64(len(written)) || ctx.Err() != nil {
				return true
			}
			s.recordTable(history.Table{Next: m.Offset + 1, Messages: len(got)}, written.Check(got, 0, m.Offset+1))
			s.progress(op)
			return false
		})
	}
}

func (s *session) recordTable(t history.Table, problem error) {
	t.At = s.recorder.Now()
	t.Reader = s.client
	if problem != nil {
		t.Problem = problem.Error()
	}
	s.recorder.Record(history.Event{Table: &t})
}

func (s *session) readKafkaTable(ctx context.Context, take func(tables.Message) bool) error {
	c, err := s.openKafka(target(rand.N(2) == 0), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{tableTopic: {0: kgo.NewOffset().At(0)}}))
	if err != nil {
		return err
	}
	defer c.Close()
	for ctx.Err() == nil {
		for r := range c.PollFetches(ctx).RecordsAll() {
			if !take(tables.Message{Offset: uint64(r.Offset), Key: r.Key, Value: r.Value}) {
				return nil
			}
		}
	}
	return ctx.Err()
}

var errTableRead = errors.New("the table is read")

func (s *session) readTable(ctx context.Context, n node, take func(tables.Message) bool) error {
	conn, err := s.dialNode(n, timeout)
	if err != nil {
		return err
	}
	defer conn.Abort()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	_, err = conn.Subscribe(ctx, client.ConsumerConfig{Stream: TableStream, Offset: client.First(), Credit: 100, Ended: end, Deliver: func(d *client.Delivery) {
		for record := range d.Records() {
			messages, err := tables.AppendMessage(nil, uint64(record.Offset), record.Message)
			if err != nil {
				s.recordTable(history.Table{}, fmt.Errorf("T2: offset %d: %w", record.Offset, err))
			}
			if err != nil || ctx.Err() != nil || !take(messages[0]) {
				end(cmp.Or(err, errTableRead))
				return
			}
		}
	}})
	if err != nil {
		return err
	}
	if <-ctx.Done(); !errors.Is(context.Cause(ctx), errTableRead) {
		return context.Cause(ctx)
	}
	return nil
}

// finishTable reads each replica of the compact topic, once the producer has stopped.
func (w *Workload) finishTable() {
	var stream admin.Stream
	w.await("replicas of "+TableStream, func() error { return w.settle(TableStream, &stream) })
	for _, n := range *w.nodes.Load() {
		s := &session{Workload: w, id: w.ids.Add(1), client: history.Final + " on " + n.name}
		w.await("reading "+TableStream+" on "+n.name, func() error {
			ctx, cancel := context.WithTimeout(context.Background(), w.Timeout/2)
			defer cancel()
			var got []tables.Message
			if err := s.readTable(ctx, n, func(m tables.Message) bool {
				got = append(got, m)
				return m.Offset+1 < stream.NextOffset
			}); err != nil {
				return err
			}
			next := max(stream.NextOffset, w.table.acknowledged.Load())
			s.recordTable(history.Table{Next: next, Messages: len(got)}, w.table.Written().Check(got, 0, next))
			return nil
		})
	}
}
