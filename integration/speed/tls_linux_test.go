package speed

import (
	"bufio"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/wire/amqp091"
)

var tlsRounds = flag.Int("tls", 0, "run TestTLS with so many rounds")

const (
	// tlsRatioMax bounds the CPU time for a byte of the largest batches, as a multiple of that for the medium ones.
	tlsRatioMax = 1.2
	// tlsBytesInFlight is sent before the confirms are awaited. So all sizes cause about as many syncs.
	tlsBytesInFlight = 4_000_000
	// tlsTurnBytes is how much of one size is sent in a round. Of small messages it is a tenth.
	tlsTurnBytes = 40_000_000
	// freeAtOnce keeps the streams of earlier turns from filling the memory.
	freeAtOnce = "--undelete-window=0"
)

// A tlsShape is a batch. AMQP has none, so it sends the larger shapes as one message.
type tlsShape struct {
	name           string
	messages, size int
}

func (s tlsShape) bytes() int { return s.messages * s.size }

var tlsShapes = []tlsShape{{"messages of 100 B", 10, 100}, {"batches of 100 kB", 100, 1000}, {"batches of 1 MB", 1000, 1000}}

// A tlsSender sends some batches, and awaits their confirms.
type tlsSender func(batches int)

// TestTLS measures a node's CPU time for each byte that it takes over TLS. The sizes take turns in each round.
func TestTLS(t *testing.T) {
	if *tlsRounds == 0 {
		t.Skip("make bench OF=tls runs this test")
	}
	keepFilesInMemory(t)
	amqpAddr := nettest.FreeAddress(t)
	kafkaAddr := nettest.FreeAddress(t)
	n := harness.StartSecure(t, freeAtOnce, "--amqp-tls-addr", amqpAddr, "--kafka-tls-addr", kafkaAddr)
	settings := n.Client(t, "")
	t.Run("stream port", func(t *testing.T) {
		measureTLS(t, n.Node, n.Node, func(s tlsShape, stream string) tlsSender {
			return streamSender(t, client.Config{Addr: n.StreamTLS, TLS: settings}, s, stream)
		})
	})
	t.Run("AMQP port", func(t *testing.T) {
		measureTLS(t, n.Node, n.Node, func(s tlsShape, stream string) tlsSender { return amqpSender(t, amqpAddr, settings, s, stream) })
	})
	t.Run("Kafka port", func(t *testing.T) {
		measureTLS(t, n.Node, n.Node, func(s tlsShape, stream string) tlsSender { return kafkaSender(t, kafkaAddr, settings, s, stream) })
	})
	t.Run("between nodes", func(t *testing.T) {
		c := harness.StartTLSCluster(t, 3, freeAtOnce, "--leaders-balance=off")
		leader, follower := c.Nodes[0], c.Nodes[1]
		measureTLS(t, leader, follower, func(s tlsShape, stream string) tlsSender {
			return streamSender(t, client.Config{Addr: leader.Stream}, s, stream)
		})
	})
}

// measureTLS gives each turn a new stream on the leader, so that the files stay small.
func measureTLS(t *testing.T, leader, measured *harness.Node, connect func(s tlsShape, stream string) tlsSender) {
	admin := dial(t, leader)
	cpu := func() time.Duration {
		used, err := CPUTime(measured.PID())
		check(t, err)
		return used
	}
	costs := make([][]float64, len(tlsShapes)) // in nanoseconds for a byte
	var ratios []float64
	for round := range *tlsRounds {
		for i, s := range tlsShapes {
			stream := fmt.Sprint("tls", round, "x", i)
			check(t, admin.Create(t.Context(), stream, map[string]string{"queue-leader-locator": "client-local"}))
			send := connect(s, stream)
			inFlight, turn := tlsBytesInFlight, tlsTurnBytes
			if i == 0 {
				inFlight /= 10
				turn /= 10
			}
			send(inFlight / s.bytes()) // buffers grow, and the stream opens
			before := cpu()
			for range turn / inFlight {
				send(inFlight / s.bytes())
			}
			costs[i] = append(costs[i], float64(cpu()-before)/float64(turn))
			check(t, admin.Delete(t.Context(), stream))
		}
		ratios = append(ratios, costs[2][round]/costs[1][round])
	}
	var text string
	for i, s := range tlsShapes {
		text += fmt.Sprintf("%s %.2f, ", s.name, Median(costs[i]))
	}
	t.Logf("FIGURE %s, ns of CPU time for a byte: %sratio of the last two %.2f (goal %.1f); medians of %d", t.Name(), text, Median(ratios), tlsRatioMax, *tlsRounds)
	if Median(ratios) > tlsRatioMax {
		t.Error("large batches cost too much")
	}
}

func streamSender(t *testing.T, config client.Config, s tlsShape, stream string) tlsSender {
	conn, err := client.Dial(t.Context(), config)
	check(t, err)
	t.Cleanup(conn.Abort)
	publisher, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: stream, FrameMessages: s.messages})
	check(t, err)
	message := make([]byte, s.size)
	return func(batches int) {
		for range batches * s.messages {
			_, err := publisher.Publish(message)
			check(t, err)
		}
		check(t, publisher.Drain(t.Context()))
	}
}

func kafkaSender(t *testing.T, addr string, settings *tls.Config, s tlsShape, stream string) tlsSender {
	const recordOverhead, batchOverhead = 12, 200
	producer, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DialTLSConfig(settings), kgo.DefaultProduceTopic(stream), kgo.ManualFlushing(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(int32(s.messages*(s.size+recordOverhead)+batchOverhead)))
	check(t, err)
	t.Cleanup(producer.Close)
	value := make([]byte, s.size)
	return func(batches int) {
		var promises kgo.FirstErrPromise
		for range batches * s.messages {
			producer.Produce(t.Context(), &kgo.Record{Value: value}, promises.Promise())
		}
		check(t, producer.Flush(t.Context()))
		check(t, promises.Err())
	}
}

func amqpSender(t *testing.T, addr string, settings *tls.Config, s tlsShape, stream string) tlsSender {
	const frameMax = 128 << 10
	conn, err := tls.Dial("tcp", addr, settings)
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	frames := []byte(amqp091.ProtocolHeader)
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionStartOK{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionTuneOK{FrameMax: frameMax})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionOpen{VirtualHost: "/"})
	frames = amqp091.AppendMethod(frames, 1, &amqp091.ChannelOpen{})
	frames = amqp091.AppendMethod(frames, 1, &amqp091.ConfirmSelect{})
	_, err = conn.Write(frames)
	check(t, err)
	if s != tlsShapes[0] {
		s = tlsShape{messages: 1, size: s.bytes()}
	}
	message := amqp091.AppendMethod(nil, 1, &amqp091.BasicPublish{RoutingKey: []byte(stream)})
	message = amqp091.AppendHeader(message, 1, uint64(s.size), &amqp091.Properties{})
	message = amqp091.AppendBody(message, 1, make([]byte, s.size), frameMax)
	batch := slices.Repeat(message, s.messages)
	in := bufio.NewReader(conn)
	var sent uint64
	return func(batches int) {
		for range batches {
			_, err := conn.Write(batch)
			check(t, err)
		}
		sent += uint64(batches * s.messages)
		awaitAck(t, in, sent)
	}
}

func awaitAck(t *testing.T, in *bufio.Reader, tag uint64) {
	for {
		head, err := in.Peek(amqp091.HeadSize)
		check(t, err)
		raw := make([]byte, amqp091.FrameSize(head))
		_, err = io.ReadFull(in, raw)
		check(t, err)
		frame, err := amqp091.DecodeFrame(raw)
		check(t, err)
		method, _ := new(amqp091.Decoder).Method(frame.Payload) // only acks matter
		if ack, ok := method.(*amqp091.BasicAck); ok && ack.DeliveryTag == tag {
			return
		}
	}
}
