package peers

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/wire"
)

// This file has the loads of kafkaRows. Both brokers get the same code.

// Java compiles as it runs, and on two cores Kafka's CPU time for a record can keep falling for most of a minute. So
// Kafka plays unmeasured rounds until its compilers have taken less than compilerShareMax of a core for calmSpans, or
// for warmUpSpans in all. Millrace plays one.
const (
	compilerShareMax = 0.05
	calmSpans        = 2
	warmUpSpans      = 15
)

func (r *round) warmUp(play func()) {
	begin := time.Now()
	calmSince := begin
	for isWarm := false; !isWarm; {
		roundBegin, compiled := time.Now(), compilerTime(r.pids)
		play()
		if (compilerTime(r.pids) - compiled).Seconds() >= compilerShareMax*time.Since(roundBegin).Seconds() {
			calmSince = time.Now()
		}
		isWarm = !r.subject.isOtherBroker() || time.Since(calmSince) >= calmSpans*r.span || time.Since(begin) >= warmUpSpans*r.span
	}
}

// warm returns a load that keeps its brokers for all rounds, so that Kafka stays compiled. prepare is called once for
// each broker, and its result plays one round.
func warm(prepare func(*round) (play func())) load {
	return load{whole: func(t *testing.T, run *run, into *result) {
		var plays []func()
		for _, s := range into.subjects() {
			r := run.newRound(t, s)
			defer r.limitTime(time.Duration(100+10**rounds) * r.span)()
			play := prepare(r)
			measured := func() measurements {
				flushDisk(t)
				r.measurements = measurements{}
				play()
				t.Logf("%s: %v", s.name, r.measurements)
				return r.measurements
			}
			r.warmUp(func() { measured() })
			if *profileAll && s == into.subject {
				r.counts = true
				into.profile = r.profiled(play)
			}
			plays = append(plays, func() {
				r.counts = true
				into.rounds[s] = append(into.rounds[s], measured())
			})
		}
		for range *rounds {
			for _, play := range plays {
				play()
			}
			slices.Reverse(plays)
		}
	}}
}

// newTopic creates a topic of one partition.
func (r *round) newTopic() string { return r.newTopicOf(1) }

// newTopicOf creates a topic with a replica on each node, which lasts until the row ends. A config is NAME=VALUE.
func (r *round) newTopicOf(partitions int, configs ...string) string {
	c := r.kafkaClient()
	defer c.Close()
	switch {
	case r.subject.packs: // the last release needs to be told
		configs = append(configs, "compression.type=producer")
	case r.subject.name == converting1.name:
		configs = append(configs, "compression.type=uncompressed")
	case r.subject.syncs:
		configs = append(configs, "flush.messages=1")
	}
	topic := kmsg.CreateTopicsRequestTopic{Topic: streamNames(1)[0], NumPartitions: int32(partitions), ReplicationFactor: int16(r.subject.nodes)}
	for _, config := range configs {
		name, value, _ := strings.Cut(config, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	await(r.t, "a topic", func() error { // Kafka refuses while one of its nodes is starting
		answer, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}).RequestWith(r.ctx, c)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(answer.Topics[0].ErrorCode)
	})
	if r.subject.isOtherBroker() && r.subject.nodes == 1 {
		r.t.Cleanup(func() { r.deleteKafkaTopic(topic.Topic) })
	}
	return topic.Topic
}

// deleteKafkaTopic returns once the topic's files are gone, so that this work does not count in the next row.
func (r *round) deleteKafkaTopic(topic string) {
	deleted := exchange[*kmsg.DeleteTopicsResponse](r.dialKafka(r.addrs[0]), &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 30_000, TopicNames: []string{topic}})
	checkCode(r.t, deleted.Topics[0].ErrorCode)
	await(r.t, "a topic's deletion", func() error {
		if left, _ := filepath.Glob(filepath.Join(r.dataDir, topic+"-*")); len(left) > 0 { // the pattern is valid
			return fmt.Errorf("%d folders are left", len(left))
		}
		return nil
	})
}

func (r *round) kafkaClient(options ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(r.addrs...))...)
	check(r.t, err)
	r.t.Cleanup(c.Close)
	return c
}

// A recordKind says what a producer sends.
type recordKind struct {
	size  int
	keyed bool // with a key and three headers
	codec kgo.CompressionCodec
}

// samples returns JSON records that differ, and too many for one batch, so that a codec finds only what it would in real events.
func (k recordKind) samples() []kgo.Record {
	random := rand.New(rand.NewPCG(1, 1))
	records := make([]kgo.Record, 4<<20/k.size)
	for i := range records {
		value := fmt.Appendf(nil, `{"order":%d,"items":[`, i)
		for len(value) < k.size {
			value = fmt.Appendf(value, `{"product":"%08x","count":%d,"price":%.2f,"status":"in stock"},`, random.Uint32(), 1+random.IntN(9), 100*random.Float64())
		}
		records[i].Value = value[:k.size]
		if k.keyed {
			records[i].Key = fmt.Appendf(nil, "customer-%04d", random.IntN(10_000))
			records[i].Headers = []kgo.RecordHeader{
				{Key: "type", Value: []byte("order")}, {Key: "region", Value: []byte("eu")}, {Key: "trace", Value: fmt.Appendf(nil, "%016x", random.Uint64())},
			}
		}
	}
	return records
}

func (k recordKind) producer(r *round, topic string) *kafkaProducer {
	p := &kafkaProducer{client: r.kafkaClient(producerOptions(topic, k.codec, small.Window)...), samples: k.samples()}
	p.awaitTopic(r)
	return p
}

func (k recordKind) publish(r *round) (play func()) {
	topic := r.newTopic()
	p := k.producer(r, topic)
	return func() {
		before := r.storedBytes(topic)
		if r.counts {
			touchMemory(r.t, roundBytesMax)
		}
		var result bench.Result
		r.measure(func() (_ bench.Result, err error) {
			result, err = p.send(r.ctx, r.span, roundBytesMax/uint64(k.size))
			return result, err
		})
		flushDisk(r.t)
		r.measurements[diskBytes] = float64(r.storedBytes(topic)-before) / float64(result.Messages)
	}
}

// touchMemory uses free memory once, and frees it again. A virtual machine may have returned its free pages to
// the host. A broker that gets those for its page cache then takes twice the CPU time, and others don't.
func touchMemory(t *testing.T, bytes int) {
	pages, err := syscall.Mmap(-1, 0, bytes, syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	check(t, err)
	for at := 0; at < bytes; at += os.Getpagesize() {
		pages[at] = 1
	}
	check(t, syscall.Munmap(pages))
}

// storedBytes returns the disk space of the first node's only topic. It counts blocks, because Kafka's indexes are sparse.
func (r *round) storedBytes(topic string) (bytes int64) {
	folder := "streams"
	if r.subject.isOtherBroker() {
		folder = topic + "-0"
	}
	check(r.t, filepath.WalkDir(filepath.Join(r.dataDir, folder), func(_ string, file fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := file.Info(); err == nil { // a temporary file may be gone
			bytes += 512 * info.Sys().(*syscall.Stat_t).Blocks
		}
		return nil
	}))
	return bytes
}

// fill returns a topic of three million small records, or fewer large ones.
func (k recordKind) fill(r *round) (topic string, stored uint64) {
	const countMax, bytesMax = 3_000_000, 1_000_000_000
	topic = r.newTopic()
	return topic, 1 + r.complete(k.producer(r, topic).send(r.ctx, time.Hour, min(countMax, bytesMax/uint64(k.size)))).Messages
}

// read fills a topic once. Each round reads it from the page cache, again and again.
func (k recordKind) read(r *round) (play func()) {
	topic, stored := k.fill(r)
	pass := func(ctx context.Context) (result bench.Result, _ error) {
		c := r.kafkaClient(kgo.ConsumeTopics(topic))
		defer c.Close()
		begin := time.Now()
		for result.Messages < stored && ctx.Err() == nil {
			fetches := c.PollFetches(r.ctx)
			if err := fetches.Err(); err != nil {
				return result, err
			}
			fetches.EachRecord(func(record *kgo.Record) {
				if record.Offset != int64(result.Messages) || len(record.Value) != k.size {
					result.OutOfOrder++
				}
				result.Messages++
			})
		}
		result.Seconds = time.Since(begin).Seconds()
		return result, nil
	}
	return func() { r.measure(func() (bench.Result, error) { return repeat(r.ctx, r.span, k.size, pass) }) }
}

// readAsStream is read for a consumer on the stream port.
func (k recordKind) readAsStream(r *round) (play func()) {
	topic, stored := k.fill(r)
	conn := r.dial(r.nodes[0].Stream)
	pass := func(ctx context.Context) (result bench.Result, _ error) {
		ctx, finish := context.WithCancel(ctx)
		defer finish()
		var read atomic.Uint64
		begin := time.Now()
		config := client.ConsumerConfig{Stream: topic + "-0", Offset: wire.FromOffset(0), Credit: 10, Ended: func(error) { finish() }}
		config.Deliver = func(d *client.Delivery) {
			var count uint64
			for _, err := range d.Records() {
				if err == nil {
					count++
				}
			}
			if read.Add(count) == stored {
				finish()
			}
		}
		consumer, err := conn.Subscribe(r.ctx, config)
		if err != nil {
			return result, err
		}
		<-ctx.Done()
		return bench.Result{Messages: read.Load(), Seconds: time.Since(begin).Seconds()}, consumer.Close(r.ctx)
	}
	return func() { r.measure(func() (bench.Result, error) { return repeat(r.ctx, r.span, k.size, pass) }) }
}

// idleConnections opens those of 250 clients that have written a record, and of 250 that have read a backlog and wait for more.
// Each client has a second connection, for metadata.
func idleConnections(r *round) {
	const count, backlog = 1000, 1000
	written, read := r.newTopic(), r.newTopic()
	r.complete(smallRecords.producer(r, read).send(r.ctx, time.Hour, backlog))
	resident := func() float64 { return megabytes(r.t, procStatus(r.pids[0]), "VmRSS") }
	connections := func() float64 {
		value, err := r.nodes[0].Metric("/metrics", "millrace_connections")
		check(r.t, err)
		return value
	}
	connectionsBefore := connections() // first, because a login to the HTTP port takes memory too
	residentBefore := resident()
	r.measure(func() (bench.Result, error) {
		for range count / 4 {
			check(r.t, r.kafkaClient().ProduceSync(r.ctx, &kgo.Record{Topic: written, Value: make([]byte, 100)}).FirstErr())
			consumer := r.kafkaClient(kgo.ConsumeTopics(read))
			for left := backlog; left > 0; {
				fetches := consumer.PollFetches(r.ctx)
				check(r.t, fetches.Err())
				left -= fetches.NumRecords()
			}
		}
		return bench.Result{Messages: count}, nil
	})
	if opened := connections() - connectionsBefore; opened < count {
		r.t.Fatalf("only %v connections are open", opened)
	}
	r.measurements[idleGrowth] = resident() - residentBefore
}
