package workload

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
)

// KafkaStream is the stream that Kafka's producers write to, and in which its groups commit.
const KafkaStream = "kafka"

const (
	// kafkaBatchBytes holds a few records, so a burst fills all five requests that franz-go keeps in flight.
	kafkaBatchBytes = 512
	kafkaBurstMax   = 40 // records
	// kafkaBacklogMax bounds the records that wait for the end of a fault.
	kafkaBacklogMax = 500
	// readsPerLoss loses an answer about once a second.
	readsPerLoss = 100
)

var overKafka = &history.Stream{Name: KafkaStream, MessageBytes: 100, SegmentBytes: 256 << 10, Kafka: true}

var kafkaLogin = kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism())

// AddKafka is for nodes with the Kafka port. Call it before Start.
func AddKafka() { streams = append(streams, overKafka, packing) }

// kafkaProducer is franz-go's idempotent producer. One session lasts for the whole run, because the library
// reconnects and resends by itself, and that is what must neither lose, double nor reorder a record.
func kafkaProducer(to target, options ...kgo.Opt) behaviour {
	return func(s *session) error {
		c, err := s.openKafka(to, options...)
		if err != nil {
			return err
		}
		var unanswered sync.WaitGroup
		defer unanswered.Wait()
		defer c.Close() // it fails the records that still wait
		for number := uint64(0); s.pause(); {
			// In a slow burst, a batch can reach a new leader after the old one has refused its predecessor.
			gap := []time.Duration{0, time.Millisecond, 4 * time.Millisecond, 16 * time.Millisecond}[rand.N(4)]
			for left := 1 + rand.N(kafkaBurstMax); left > 0 && c.BufferedProduceRecords() < kafkaBacklogMax; left-- {
				number++
				unanswered.Add(1)
				s.produce(c, number, unanswered.Done)
				time.Sleep(gap)
			}
		}
		return nil
	}
}

// openKafka returns a client that goes where the metadata says, or else to any node, as through a balancer.
func (s *session) openKafka(to target, options ...kgo.Opt) (*kgo.Client, error) {
	const bootstrap = "bootstrap.invalid:9092" // stands for the present members
	var dials atomic.Uint32
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if nodes := *s.nodes.Load(); to == anyNode || addr == bootstrap {
			addr = nodes[int(dials.Add(1))%len(nodes)].kafka
		}
		c, err := (&net.Dialer{Timeout: timeout}).DialContext(ctx, network, addr)
		if err == nil && to == anyNode {
			c = lossyConn{c}
		}
		return c, err
	}
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(bootstrap), kgo.Dialer(dial), kafkaLogin,
		kgo.DefaultProduceTopic(s.stream.Name), kgo.ProducerLinger(0), kgo.ProducerBatchMaxBytes(kafkaBatchBytes),
		kgo.ProduceRequestTimeout(timeout), kgo.RequestTimeoutOverhead(timeout), kgo.MetadataMinAge(s.pace), kgo.AlwaysRetryEOF(),
		kgo.RetryBackoffFn(func(int) time.Duration { return s.pace }), // the default is longer than the time between two faults
	}, options...)...)
}

// lossyConn now and then breaks when an answer has arrived, so that the producer resends stored batches through
// another node. Faults rarely do that, because a batch is committed only a moment before its answer.
type lossyConn struct{ net.Conn }

func (c lossyConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err == nil && rand.N(readsPerLoss) == 0 {
		return 0, io.EOF
	}
	return n, err
}

func (s *session) produce(c *kgo.Client, number uint64, done func()) {
	op := s.begin(history.Publish, "")
	op.Messages = []history.Span{{Producer: s.id, First: number, Count: 1}}
	record := &kgo.Record{Value: harness.AppendMessage(nil, s.id, number, int(s.stream.MessageBytes))}
	c.Produce(context.Background(), record, func(r *kgo.Record, err error) {
		defer done()
		if err == nil && r.Offset >= 0 {
			op.Value = uint64(r.Offset) + 1
		}
		if s.end(op, err) == nil {
			s.progress(op)
		}
	})
}
