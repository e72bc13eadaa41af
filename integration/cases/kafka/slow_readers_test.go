//go:build cases

package kafka

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp"
	"github.com/millrace/millrace/wire/amqp091"
)

// These cases let a crowd read a packed stream at 100 kB/s each, from different offsets. Together they ask for far
// more than the node's memory for deliveries. They are not parallel, because they check a time.

const (
	slowBatchBytes = 1_000_000
	// slowBatchesRead is more than a socket's buffers hold, and what a reader takes while it is slow.
	slowBatchesRead = 8
	// chartMemoryLimit is three quarters of the Helm chart's 2 GiB.
	chartMemoryLimit = 1536 << 20
)

func TestSlowReaders_ofTheStreamPort(t *testing.T) {
	crowd := newSlowCrowd(harness.Start(t, slowFlags()...), 1000)
	crowd.store(t)
	crowd.run(t, crowd.readStream)
}

func TestSlowReaders_ofTheKafkaPort(t *testing.T) {
	crowd := newSlowCrowd(harness.Start(t, slowFlags()...), 1000)
	crowd.store(t)
	crowd.run(t, crowd.readKafka)
}

func TestSlowReaders_ofTheAMQPPort(t *testing.T) {
	scaletest.FullOnly(t)
	for _, size := range []int{1000, 250_000} {
		t.Run(fmt.Sprint(size, " bytes"), func(t *testing.T) {
			crowd := newSlowCrowd(harness.Start(t, slowFlags(withAMQP)...), size)
			crowd.store(t)
			crowd.run(t, crowd.readAMQP)
		})
	}
}

func TestSlowReaders_withAnExpression(t *testing.T) {
	scaletest.FullOnly(t)
	for _, size := range []int{1000, 250_000} {
		t.Run(fmt.Sprint(size, " bytes"), func(t *testing.T) {
			crowd := newSlowCrowd(harness.Start(t, slowFlags()...), size)
			crowd.expression = "region = 'eu'"
			crowd.store(t)
			crowd.run(t, crowd.readStream)
		})
	}
}

func TestSlowReaders_overTLS(t *testing.T) {
	scaletest.FullOnly(t)
	n := harness.StartSecure(t, slowFlags()...)
	crowd := newSlowCrowd(n.Node, 1000)
	crowd.streamAddr = n.StreamTLS
	crowd.tls = n.Client(t, "")
	crowd.store(t)
	crowd.run(t, crowd.readStream)
}

func TestSlowReaders_onANodeWithoutAReplica(t *testing.T) {
	scaletest.FullOnly(t)
	cluster := harness.StartCluster(t, 3, slowFlags(asGuest, "--leaders-balance=off")...)
	run(t, cluster.Nodes[0], "stream create slow --replicas 1 --leader-locator client-local --compression-type producer")
	crowd := newSlowCrowd(withoutReplica(t, cluster, "slow"), 1000)
	crowd.stream = "slow"
	crowd.fill(dialOnceOpen(t, crowd.node, "slow"))
	crowd.run(t, crowd.readStream)
}

func TestSlowReaders_ofTieredData(t *testing.T) {
	scaletest.FullOnly(t)
	site, url := startWithBucket(t, slowFlags(tiered)...)
	awaitUploads(t, url)
	crowd := newSlowCrowd(site.Node, 1000)
	crowd.store(t, smallUnits)
	awaitHistory(site, crowd.stream, uint64(crowd.starts*crowd.batchRecords()))
	crowd.run(t, crowd.readStream)
}

func slowFlags(more ...string) []string {
	return append(more, harness.WithKafka, fmt.Sprint("--memory-limit=", scaletest.Pick(memoryLimit/2, chartMemoryLimit)))
}

// slowCrowd reads the topic "slow", while one prompt reader reads "other".
type slowCrowd struct {
	node        *harness.Node
	stream      string
	recordBytes int
	readers     int
	starts      int // the number of batches at which readers begin

	streamAddr string
	tls        *tls.Config
	expression string

	hurry chan struct{} // closed when the readers stop being slow
}

func newSlowCrowd(n *harness.Node, recordBytes int) *slowCrowd {
	readers := scaletest.Pick(24, 200)
	return &slowCrowd{
		node: n, stream: "slow-0", recordBytes: recordBytes, readers: readers, starts: readers, streamAddr: n.Stream, hurry: make(chan struct{}),
	}
}

func (s *slowCrowd) batchRecords() int { return slowBatchBytes / s.recordBytes }

func (s *slowCrowd) value(offset int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%09d,", offset), s.recordBytes/10)
}

func (s *slowCrowd) store(t *testing.T, configs ...string) {
	c := dial(t, s.node)
	c.create("slow", 1, append(configs, packing)...)
	s.fill(c)
}

func (s *slowCrowd) fill(c *conn) {
	put := func(topic string, number int) {
		records := make([]*kgo.Record, s.batchRecords())
		for i := range records {
			headers := []kgo.RecordHeader{{Key: "region", Value: []byte("eu")}}
			records[i] = &kgo.Record{Value: s.value(number*len(records) + i), Headers: headers, Timestamp: time.Now()}
		}
		c.want(0, produce(topic, encodedBatch(c.t, []string{"lz4", "none"}[number%2], records...)))
	}
	for number := range s.starts + slowBatchesRead {
		put("slow", number)
	}
	c.create("other", 1, packing)
	c.await(0, listOffsets("other", latest))
	put("other", 0)
	same(c.t, "the batches", verdicts(c.t, s.node), fmt.Sprint("packed ", s.starts+slowBatchesRead+1))
}

// run wants the prompt reader not to wait, and every slow one to get all its messages in the end.
func (s *slowCrowd) run(t *testing.T, read func(t *testing.T, from, to int)) {
	together(t, s.readers+1, func(t *testing.T, i int) {
		if i == s.readers {
			defer close(s.hurry)
			s.readPromptly(t)
			return
		}
		from := i % s.starts * s.batchRecords()
		read(t, from, from+slowBatchesRead*s.batchRecords())
	})
	same(t, "the connections that were closed for memory", metric(t, s.node, "connections_closed_for_memory_total"), 0)
	awaitMetric(t, s.node, "connections_spooled_bytes", 0)
}

func (s *slowCrowd) readPromptly(t *testing.T) {
	conn := streamClient(t, s.node)
	var longest, busiest time.Duration // busiest tells a busy machine from a busy node
	for until := time.Now().Add(scaletest.Pick(time.Second, 20*time.Second)); time.Now().Before(until); time.Sleep(50 * time.Millisecond) {
		used := s.node.CPU()
		began := time.Now()
		delivered := make(chan struct{}, 1)
		config := client.ConsumerConfig{Stream: "other-0", Offset: client.First(), Deliver: func(*client.Delivery) { delivered <- struct{}{} }}
		consumer, err := conn.Subscribe(bounded(t), config)
		harness.Must(t, err)
		select {
		case <-delivered:
		case <-time.After(hangs):
		}
		longest = max(longest, time.Since(began))
		busiest = max(busiest, s.node.CPU()-used)
		harness.Must(t, consumer.Close(bounded(t)))
	}
	t.Logf("FIGURE %s: %d slow readers delayed another by up to %.2f s, and %.2f s of the node's CPU time; it peaked at %d MiB",
		t.Name(), s.readers, longest.Seconds(), busiest.Seconds(), peakResident(t, s.node)>>20)
	if longest > scaletest.Pick(3*time.Second, time.Second) {
		t.Error("that is too long")
	}
}

// slowSocket is slow until hurry is closed.
type slowSocket struct {
	net.Conn
	hurry <-chan struct{}
}

func (c slowSocket) Read(b []byte) (int, error) {
	select {
	case <-c.hurry:
		return c.Conn.Read(b)
	default:
		return nettest.SlowReader{Reader: c.Conn, BytesPerSecond: 100_000}.Read(b)
	}
}

func (s *slowCrowd) dial(t *testing.T, addr string) net.Conn {
	socket, err := net.DialTimeout("tcp", addr, hangs)
	harness.Must(t, err)
	t.Cleanup(func() { _ = socket.Close() }) // a client may have closed it
	return slowSocket{Conn: socket, hurry: s.hurry}
}

// slowFor bounds a slow reader's work.
const slowFor = 4 * hangs

func (s *slowCrowd) check(offset, due int, value []byte) error {
	if offset != due || !bytes.Equal(value, s.value(due)) {
		return fmt.Errorf("V1: %.20q at offset %d, where %d is due", value, offset, due)
	}
	return nil
}

func (s *slowCrowd) readStream(t *testing.T, next, to int) {
	socket := s.dial(t, s.streamAddr)
	conn, err := client.Dial(bounded(t), client.Config{
		Addr: s.streamAddr, TLS: s.tls, Dial: func(context.Context, string, string) (net.Conn, error) { return socket, nil },
	})
	harness.Must(t, err)
	defer conn.Abort()
	done := make(chan error, 1)
	deliver := func(d *client.Delivery) {
		for r, err := range d.Records() {
			if next == to {
				return
			}
			if body, _ := amqp.Body(r.Message); err == nil {
				err = s.check(int(r.Offset), next, body)
			}
			if next++; err != nil || next == to {
				next = to
				done <- err
			}
		}
	}
	start := wire.OffsetSpec{Type: wire.OffsetAt, Offset: uint64(next)}
	_, err = conn.Subscribe(bounded(t), client.ConsumerConfig{Stream: s.stream, Offset: start, Expression: s.expression, Credit: 500, Deliver: deliver})
	harness.Must(t, err)
	select {
	case err = <-done:
		harness.Must(t, err)
	case <-conn.Done():
		t.Fatalf("V1: the reader is disconnected: %v", conn.Err())
	case <-time.After(slowFor):
		t.Fatal("V1: the reader starves")
	}
}

func (s *slowCrowd) readKafka(t *testing.T, next, to int) {
	c := over(t, s.dial(t, s.node.Kafka))
	for next < to {
		q := fetch("slow", int64(next))
		c.send(q, q) // the socket's buffers would take one answer
		for range 2 {
			for _, r := range recordsOf(t, fetched(c.receive(q))[0]) {
				if int(r.Offset) >= next {
					harness.Must(t, s.check(int(r.Offset), next, r.Value))
					next++
				}
			}
		}
	}
}

func (s *slowCrowd) readAMQP(t *testing.T, next, to int) {
	socket := s.dial(t, s.node.AMQP)
	harness.Must(t, socket.SetDeadline(time.Now().Add(slowFor)))
	start := amqp091.Table(nil).With("x-stream-offset", amqp091.Number(amqp091.Int64, uint64(next)))
	in := openAMQPOver(t, socket, &amqp091.BasicQos{PrefetchCount: uint16(to - next)}, &amqp091.BasicConsume{Queue: s.stream, Tag: "reader", Arguments: start})
	awaitAMQP[*amqp091.BasicConsumeOK](t, in)
	for ; next < to; next++ {
		var body []byte
		for len(body) < s.recordBytes {
			if frame := readAMQPFrame(t, in); frame.Type == amqp091.FrameBody {
				body = append(body, frame.Payload...)
			}
		}
		harness.Must(t, s.check(next, next, body))
	}
}
