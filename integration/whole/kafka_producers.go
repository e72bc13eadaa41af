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

// kafkaProducer is idempotent, has up to five requests in flight, and never gives up a record.
type kafkaProducer struct {
	app    *kafkaApp
	id     int
	client *kgo.Client
}

func (k *kafkaApp) newProducer(option kgo.Opt) kafkaProducer {
	k.producing.Add(1)
	return kafkaProducer{app: k, id: k.ledger.addProducer(), client: k.open(
		option, kgo.DefaultProduceTopic(kafkaTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
	)}
}

// startProducer starts a producer that lasts for the whole run, and sends little between its bursts.
func (k *kafkaApp) startProducer(codec kgo.CompressionCodec) {
	p := k.newProducer(kgo.ProducerBatchCompression(codec))
	bursts := make(chan time.Duration, 1)
	k.bursts = append(k.bursts, bursts)
	go func() {
		defer p.finish()
		for !k.finishing.Load() {
			select {
			case pace := <-bursts:
				for range kafkaBurstRounds {
					p.sendRound()
					time.Sleep(pace/2 + rand.N(pace))
				}
			case <-time.After(rand.N(2 * time.Second)):
			}
			p.sendRound()
		}
	}()
}

// startVisitor starts a producer that has no batch waiting at a leader that is cut off. So it can write to the next
// leader while the old one still answers probes.
func (k *kafkaApp) startVisitor(machine int) {
	p := k.newProducer(kgo.SeedBrokers(address(machine, kafkaPort), address(balancerMachine, kafkaPort)))
	p.sendRound()
	go p.finish()
}

// sendRound sends a few records to each partition. Now and then they are so many that their batch spans two chunks.
func (p kafkaProducer) sendRound() {
	for partition := range int32(firstPartitions) {
		count := 1 + rand.IntN(3)
		if rand.IntN(32) == 0 {
			count = 40
		}
		for range count {
			p.send(partition)
		}
	}
}

func (p kafkaProducer) send(partition int32) {
	k := p.app
	number := k.ledger.addRecord(p.id)
	value := fmt.Appendf(nil, "%-*d", numberBytes+kafkaPadding, number)
	p.client.Produce(context.Background(), &kgo.Record{Partition: partition, Key: value[:numberBytes], Value: value}, func(r *kgo.Record, err error) {
		if err != nil {
			k.fail("K5: producer %d has given up record %d: %v", p.id, number, err)
			return
		}
		k.ledger.acknowledge(number, partitionOffset{partition: partition, offset: r.Offset})
		k.events.add("kafka records", 1)
		if r.Offset < 0 {
			k.events.add("kafka records without an offset", 1)
		}
	})
}

func (p kafkaProducer) finish() {
	_ = p.client.Flush(context.Background()) // only its context can make it fail
	p.app.producing.Add(-1)
	p.client.Close()
}
