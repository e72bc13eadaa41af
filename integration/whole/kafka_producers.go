package whole

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// kafkaBurstRounds is how often a producer sends in one burst.
	kafkaBurstRounds = 32
	// kafkaPadding makes a record shrink under each codec. Otherwise franz-go sends it uncompressed.
	kafkaPadding = 100
)

var kafkaCodecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// kafkaProducer never gives up a record. Unless it is plain, it is idempotent and has up to five requests in flight.
type kafkaProducer struct {
	app        *kafkaApp
	id         int
	plain      bool
	client     *kgo.Client
	partitions int32 // of kafkaTopic, when it last looked
}

func (k *kafkaApp) newProducer(options ...kgo.Opt) *kafkaProducer {
	id := k.ledger.addProducer()
	// A record for a partition that the client does not know yet goes to another one.
	known := kgo.BasicConsistentPartitioner(func(string) func(*kgo.Record, int) int {
		return func(r *kgo.Record, partitions int) int { return int(r.Partition) % partitions }
	})
	return &kafkaProducer{app: k, id: id, partitions: k.partitions.Load(), client: k.open(append(options,
		kgo.RecordPartitioner(known), kgo.ProducerLinger(0), kgo.MetadataMaxAge(10*time.Second),
		kgo.ProducerOnDataLossDetected(func(string, int32) { k.ledger.warn(id) }),
	)...)}
}

// startProducer starts a producer that lasts for the whole run, and sends little between its bursts. The first one
// also writes to the other topics.
func (k *kafkaApp) startProducer(codec kgo.CompressionCodec) {
	p := k.newProducer(kgo.ProducerBatchCompression(codec))
	var others []topicPartition
	if len(k.bursts) == 0 {
		others = k.partitionsOf(k.topicNames()[1:]...)
	}
	p.start(others)
}

// startPlainProducer starts a lasting producer that is not idempotent, and asks only for the leader's acknowledgement.
func (k *kafkaApp) startPlainProducer() {
	p := k.newProducer(kgo.DisableIdempotentWrite(), kgo.RequiredAcks(kgo.LeaderAck()))
	p.plain = true
	p.start(nil)
}

// joinBursts returns a channel that gets the pace of each burst.
func (k *kafkaApp) joinBursts() <-chan time.Duration {
	bursts := make(chan time.Duration, 1)
	k.bursts = append(k.bursts, bursts)
	return bursts
}

func (p *kafkaProducer) start(others []topicPartition) {
	k := p.app
	bursts := k.joinBursts()
	go func() {
		for {
			select {
			case pace := <-bursts:
				for range kafkaBurstRounds {
					p.sendRound(k.partitionsOf(kafkaTopic)[:firstPartitions])
					time.Sleep(pace/2 + rand.N(pace))
				}
			case <-time.After(rand.N(2 * k.idlePace())):
			}
			p.sendRound(append(k.partitionsOf(kafkaTopic), others...))
		}
	}()
}

// idlePace is the mean time between two rounds outside of bursts. A slow roll would otherwise cost most of a seed's CPU time.
func (k *kafkaApp) idlePace() time.Duration {
	if k.rolling.Load() {
		return 4 * time.Second
	}
	return time.Second
}

// startVisitor starts a producer that has no batch waiting at a leader that is cut off. So it can write to the next
// leader while the old one still answers probes.
func (k *kafkaApp) startVisitor(machine int) {
	p := k.newProducer(kgo.SeedBrokers(address(machine, kafkaPort), address(balancerMachine, kafkaPort)))
	p.sendRound(k.partitionsOf(kafkaTopic)[:firstPartitions])
	go func() {
		_ = p.client.Flush(context.Background()) // only its context can make it fail
		p.client.Close()
	}()
}

// sendRound sends a few records to each partition. Now and then they are more than a quiet stream puts into a chunk.
func (p *kafkaProducer) sendRound(partitions []topicPartition) {
	if now := p.app.partitions.Load(); now != p.partitions {
		p.partitions = now
		p.client.ForceMetadataRefresh()
	}
	for _, partition := range partitions {
		count := 1 + rand.IntN(3)
		if rand.IntN(32) == 0 {
			count = 40
		}
		for i := 0; i < count && !p.app.paused.Load(); i++ {
			p.send(partition)
		}
	}
}

func numberedValue(number int) []byte {
	return fmt.Appendf(nil, "%-*d", numberBytes+kafkaPadding, number)
}

func (p *kafkaProducer) send(partition topicPartition) {
	k := p.app
	number := k.ledger.addRecord(p.id)
	if p.plain {
		k.ledger.allowCopies(number)
		k.events.add("records without a producer id", 1)
	}
	value := numberedValue(number)
	record := &kgo.Record{Topic: partition.topic, Partition: partition.number, Key: value[:numberBytes], Value: value, Timestamp: time.UnixMilli(recordMillis(number))}
	p.client.Produce(context.Background(), record, func(r *kgo.Record, err error) {
		if err != nil {
			k.fail("K5: producer %d has given up record %d: %v", p.id, number, err)
			return
		}
		k.ledger.acknowledge(number, topicPartition{topic: r.Topic, number: r.Partition}.at(r.Offset))
		k.events.add("kafka records", 1)
		if r.Offset < 0 {
			k.events.add("kafka records without an offset", 1)
		}
	})
}
