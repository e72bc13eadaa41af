package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/tables"
)

// These steps run a compact topic, and check T1 to T3. They follow the step kafka, and need a settled cluster:
//
//	table CONFIG…                    creates it, and starts its producer and a reader on each port of each node
//	table-away kill|cut [leader]     keeps a follower or the leader away until the others have purged a tombstone that it
//	                                 needs; it then often kills the new leader while that replica refills
//	table-hit STEP                   hits the leader with kill, stop or cut
//	table-damage                     damages a thinned segment of a replica, and waits for its repair
//	table-check                      compares each replica's log with what was written
//	table-salvage                    damages all replicas of another topic, and recovers it; see tables_recovery.go

const (
	tableTopic = "table"
	// tombstoneTime is the topic's delete.retention.ms.
	tombstoneTime = 8 * time.Second
	tablePace     = 400 * time.Millisecond
)

// tableApp is that topic's clients.
type tableApp struct {
	*kafkaApp
	writer       tables.Writer
	acknowledged atomic.Uint64 // the offset after the last such record
	paused       atomic.Bool
}

func (w *world) doForTable(s step) (done bool) {
	switch s.verb {
	case "table":
		w.startTable(s.words)
	case "table-away":
		w.keepAway(s.words[0], len(s.words) > 1)
	case "table-hit":
		w.perform(parseStep(s.words[0] + " " + w.tableLeader().name()))
		w.sleep(rand.N(tombstoneTime))
	case "table-damage":
		w.damageTable()
	case "table-check":
		w.checkTable()
	case "table-salvage":
		w.recoverTable()
	default:
		return false
	}
	return true
}

func (w *world) startTable(configs []string) {
	t := &tableApp{kafkaApp: w.kafka, writer: tables.Writer{Keys: 400, ValueBytes: 1200}}
	w.table = t
	c := t.open(kgo.DefaultProduceTopic(tableTopic), kgo.ProducerBatchCompression(kgo.NoCompression()))
	configs = append(configs, "cleanup.policy=compact", fmt.Sprint("delete.retention.ms=", tombstoneTime.Milliseconds()))
	w.createTopic(c, topicToCreate(tableTopic, 1, t.topicConfigs(configs...)...))
	go t.produce(c)
	go t.keepReading("Kafka's", t.readOnKafkaPort)
	for _, m := range w.where(w.serves) {
		go t.keepReading(m.name()+"'s", func(ctx context.Context, take func([]tables.Message) bool) {
			t.readOnStreamPort(ctx, m.number, partitionName(tableTopic, 0), take)
		})
	}
}

func (t *tableApp) produce(c *kgo.Client) {
	for ; ; time.Sleep(rand.N(2 * tablePace)) {
		if !t.paused.Load() {
			t.acknowledged.Store(t.send(c, &t.writer, 1+rand.N(24)))
		}
	}
}

// send returns the offset after its records.
func (k *kafkaApp) send(c *kgo.Client, writer *tables.Writer, count int) uint64 {
	var records []*kgo.Record
	var m tables.Message
	for range count {
		m = writer.Next()
		records = append(records, &kgo.Record{Key: m.Key, Value: m.Value})
	}
	err := c.ProduceSync(context.Background(), records...).FirstErr()
	if last := records[count-1].Offset; err != nil || last >= 0 && uint64(last) != m.Offset {
		k.fail("T2: the record for offset %d gets offset %d and the error %v", m.Offset, last, err)
	}
	return m.Offset + 1
}

// keepReading reads the topic again and again. It judges the readings that end in half of tombstoneTime, which leaves the
// other half for a change between replicas whose cleaners differ.
func (t *tableApp) keepReading(who string, read func(ctx context.Context, take func([]tables.Message) (more bool))) {
	for !t.finishing.Load() {
		ctx, cancel := context.WithTimeout(context.Background(), tombstoneTime/2)
		var got []tables.Message
		read(ctx, func(messages []tables.Message) bool {
			got = append(got, messages...)
			written := t.writer.Written()
			if len(got) == 0 || got[len(got)-1].Offset+1 < uint64(len(written)) || ctx.Err() != nil {
				return true
			}
			if err := written.Check(got, 0, uint64(len(written))); err != nil {
				t.fail("T3: %s reader: %v", who, err)
			}
			t.events.add("tables read", 1)
			t.events.add("thinned tables read", min(len(written)-len(got), 1))
			return false
		})
		cancel()
		if len(got) > 0 {
			time.Sleep(rand.N(3 * tombstoneTime))
		}
		time.Sleep(spreadTime / 5) // so a reader meets a node right after its start
	}
}

func (t *tableApp) readOnKafkaPort(ctx context.Context, take func([]tables.Message) bool) {
	c := t.open(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{tableTopic: {0: kgo.NewOffset().At(0)}}), kgo.FetchMaxPartitionBytes(64<<10))
	defer c.Close()
	for more := true; more && ctx.Err() == nil; {
		var messages []tables.Message
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			messages = append(messages, tables.Message{Offset: uint64(r.Offset), Key: r.Key, Value: r.Value})
		})
		more = take(messages)
	}
}

func (k *kafkaApp) readOnStreamPort(ctx context.Context, machine int, stream string, take func([]tables.Message) bool) {
	c, err := client.Dial(ctx, client.Config{Addr: address(machine, streamPort), Dial: sockets{k.network, kafkaMachine, context.Background()}.DialContext})
	if err != nil {
		return
	}
	defer c.Abort()
	// A fault may end the subscription.
	_ = receive(ctx, c, client.ConsumerConfig{Stream: stream, Offset: client.First()}, func(d *client.Delivery) bool {
		var messages []tables.Message
		for record := range d.Records() {
			var err error
			if messages, err = tables.AppendMessage(messages, uint64(record.Offset), record.Message); err != nil {
				k.fail("T2: offset %d of %s: %v", record.Offset, stream, err)
			}
		}
		return take(messages)
	})
}
