//go:build cases

package kafka

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/amqp091"
)

// The lag, `tracking list` and the ports agree on where a name goes on, in every combination of a stored offset and a
// remembered start. Where the kinds of consumers differ, the lag is that of Kafka's and Java's consumers, unless
// a subscription shows which kind runs.
func TestPositions_agreeEverywhere(t *testing.T) {
	n, _ := start(t, "--stream-untracked-consumers=/untracked$", "--amqp-addr=localhost:0")
	together(t, 2, func(t *testing.T, i int) {
		s := newPositionStream(t, n, []uint64{0, 4}[i])
		s.wantLags("the lag of a stopped consumer", s.stoppedLags())
		s.readOverKafka()
		s.readByCommand()
		s.subscribe(javaReader)
		s.subscribe(plainReader)
		s.subscribe(memberReader)
		awaitAMQP := s.subscribeOverAMQP()
		s.kafka.store(s.name, "for those at the end")
		awaitAMQP()
		s.wantStarts()

		split := positionRow{offset: "0", start: "7"}
		s.wantLags("the lag of a running consumer", map[string]uint64{
			split.name(javaReader): positionsEnd + 1 - 8, split.name(plainReader): positionsEnd + 1 - max(1, s.first),
		})

		onlyStart := positionRow{offset: "none", start: "7"}.name(javaReader)
		for _, e := range rig.GetJSON[[]admin.TrackingEntry](t, n, streamPath(s.name)+"/tracking") {
			same(t, "the API lists "+onlyStart+" unasked", e.Name == onlyStart, false)
		}
	})
}

const (
	// positionsEnd follows the stream's messages.
	positionsEnd = 10
	// asAsked means that a name holds nothing for a reader. All readers here ask for "next".
	asAsked = math.MaxUint64
	// beyondAll is where a name goes on after the highest number.
	beyondAll = math.MaxInt64
)

// The kinds of readers. Each has its own names, because some of them store their start.
const (
	kafkaReader   = "kafka"
	javaReader    = "java"   // queries its offset, and takes 0 for none
	plainReader   = "plain"  // queries its offset
	memberReader  = "member" // of a group; always asks for "next"
	amqpReader    = "amqp"
	commandReader = "consume"
)

var positionReaders = []string{kafkaReader, javaReader, plainReader, memberReader, amqpReader, commandReader}

var positionValues = map[string]uint64{"AtStart": wire.StoredAtStart, "0": 0, "2": 2, "5": 5, "7": 7, "highest": math.MaxUint64}

// A positionRow has what a name holds, and the offsets at which its readers go on.
type positionRow struct {
	offset, start string // keys of positionValues, or "none"
	untracked     bool

	kafkaAndJava, otherStream, amqp, lag uint64
}

func positionRows() (rows []positionRow) {
	startCounts := map[[2]string][4]uint64{ // Kafka and Java, other stream clients, AMQP, the lag
		{"none", "AtStart"}: {0, 0, asAsked, 0},
		{"none", "0"}:       {1, asAsked, asAsked, 1},
		{"none", "2"}:       {3, asAsked, asAsked, 3},
		{"none", "7"}:       {8, asAsked, asAsked, 8},
		{"0", "AtStart"}:    {0, 1, 1, 0},
		{"0", "2"}:          {3, 1, 1, 3},
		{"0", "7"}:          {8, 1, 1, 8},
	}
	for offset, next := range map[string]uint64{"none": asAsked, "AtStart": 0, "0": 1, "5": 6, "highest": beyondAll} {
		for _, start := range []string{"none", "AtStart", "0", "2", "7"} {
			for _, untracked := range []bool{false, true} {
				at, counts := startCounts[[2]string{offset, start}]
				if untracked || !counts {
					at = [4]uint64{next, next, next, next}
				}
				rows = append(rows, positionRow{offset: offset, start: start, untracked: untracked, kafkaAndJava: at[0], otherStream: at[1], amqp: at[2], lag: at[3]})
			}
		}
	}
	return rows
}

func (r positionRow) name(reader string) string {
	return fmt.Sprintf("%s/offset=%s/start=%s/%s", reader, r.offset, r.start, map[bool]string{false: "tracked", true: "untracked"}[r.untracked])
}

// next returns where a reader goes on.
func (r positionRow) next(reader string) uint64 {
	findsNoStart := r.untracked || r.start == "none"
	switch {
	case reader == javaReader && r.offset == "0" && findsNoStart: // it takes the 0 for no offset
		return asAsked
	case reader == memberReader && r.untracked && r.offset != "AtStart": // "next" is the end, except after a rewind
		return asAsked
	case reader == commandReader && r.offset == "none" && r.start == "AtStart": // it can't know that a name is untracked
		return 0
	case reader == kafkaReader, reader == javaReader:
		return r.kafkaAndJava
	case reader == amqpReader:
		return r.amqp
	}
	return r.otherStream
}

// A positionStream has the messages from first up to positionsEnd, and a name for each row and reader.
type positionStream struct {
	t     *testing.T
	node  *harness.Node
	kafka *conn
	name  string
	first uint64
	rows  []positionRow

	mu    sync.Mutex
	began map[string]uint64 // the first offset that each name has read
}

func newPositionStream(t *testing.T, n *harness.Node, first uint64) *positionStream {
	s := &positionStream{t: t, node: n, kafka: dial(t, n), name: fmt.Sprint("from", first), first: first, rows: positionRows(), began: map[string]uint64{}}
	conn := rig.Dial(t, n)
	ctx := bounded(t)
	harness.Must(t, conn.Create(ctx, s.name, nil))
	for offset := range uint64(positionsEnd) {
		s.kafka.store(s.name, fmt.Sprint(offset))
		if offset+1 == first {
			run(t, n, "stream trim "+s.name+" --all --yes")
			rig.Eventually(t, "an empty stream", func() bool { return describe(t, n, s.name).Messages == 0 })
		}
	}
	store := func(name, key string) {
		if value, ok := positionValues[key]; ok {
			harness.Must(t, conn.StoreOffset(name, s.name, value))
			_, _, err := conn.QueryPosition(ctx, name, s.name) // waits for the store
			harness.Must(t, err)
		}
	}
	s.each(func(r positionRow, reader string) {
		store(r.name(reader), r.offset) // first, because it would delete the start
		store(tracking.StartName(r.name(reader)), r.start)
	})
	return s
}

func (s *positionStream) each(visit func(r positionRow, reader string)) {
	for _, r := range s.rows {
		for _, reader := range positionReaders {
			visit(r, reader)
		}
	}
}

// unread counts the stream's messages from an offset on.
func (s *positionStream) unread(next uint64) uint64 {
	return positionsEnd - min(max(next, s.first), positionsEnd)
}

// stoppedLags has asAsked for a name that is not listed.
func (s *positionStream) stoppedLags() map[string]uint64 {
	lags := map[string]uint64{}
	s.each(func(r positionRow, reader string) {
		lags[r.name(reader)] = asAsked
		if r.lag != asAsked {
			lags[r.name(reader)] = s.unread(r.lag)
		}
	})
	return lags
}

// wantLags retries, because the metrics and the positions of subscriptions may be a second old.
func (s *positionStream) wantLags(what string, want map[string]uint64) {
	views := map[string]func() map[string]uint64{
		"consumer lag":  func() map[string]uint64 { return s.lagsOfCommand("consumer", "lag", "--stream", s.name) },
		"tracking list": func() map[string]uint64 { return s.lagsOfCommand("tracking", "list", s.name, "--kind", "offset") },
		"the metric":    s.lagsOfMetric,
	}
	rig.Retry(s.t, rig.UsableWithin, func() error {
		for view, read := range views {
			got := read()
			for name, lag := range want {
				if shown, listed := got[name]; listed != (lag != asAsked) || listed && shown != lag {
					return fmt.Errorf("%s: %s has %d for %s (listed: %v), want %d", what, view, shown, name, listed, int64(lag))
				}
			}
		}
		return nil
	})
	for name, lag := range want { // the total for autoscalers counts all messages for a name that is not listed
		total := rig.GetJSON[admin.TotalLag](s.t, s.node, streamPath(s.name)+"/lag/"+rig.InPath(name))
		if lag == asAsked {
			lag = s.unread(0)
		}
		same(s.t, what+": the total of "+name, total.Messages, lag)
	}
}

func (s *positionStream) lagsOfCommand(args ...string) map[string]uint64 {
	var rows []admin.TrackingEntry
	harness.Must(s.t, json.Unmarshal([]byte(s.node.Run(s.t, append(args, "-o", "json")...).Out), &rows))
	lags := map[string]uint64{}
	for _, r := range rows {
		lags[r.Name] = *r.Lag
	}
	return lags
}

func (s *positionStream) lagsOfMetric() map[string]uint64 {
	text, err := s.node.Get("/metrics/streams")
	harness.Must(s.t, err)
	series := regexp.MustCompile(`millrace_consumer_lag_messages\{vhost="/",stream="` + s.name + `",reference="(.*)"\} (\d+)`)
	lags := map[string]uint64{}
	for _, found := range series.FindAllStringSubmatch(string(text), -1) {
		lags[found[1]], _ = strconv.ParseUint(found[2], 10, 64)
	}
	return lags
}

func (s *positionStream) noteRead(name string, offset uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, has := s.began[name]; !has {
		s.began[name] = offset
	}
}

func (s *positionStream) hasRead(name string) (offset uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	offset, ok = s.began[name]
	return offset, ok
}

// wantStarts compares where each reader has begun. A subscription beyond the end gets nothing to wait for.
func (s *positionStream) wantStarts() {
	s.each(func(r positionRow, reader string) {
		name := r.name(reader)
		offset := uint64(positionsEnd)
		rig.Eventually(s.t, name+" reads", func() bool {
			read, ok := s.hasRead(name)
			if ok {
				offset = read
			}
			return ok || r.next(reader) == beyondAll
		})
		if got, want := s.unread(offset), s.unread(r.next(reader)); got != want {
			s.t.Errorf("V1: %s begins at %d, and so gets %d messages instead of %d", name, offset, got, want)
		}
	})
}

func (s *positionStream) readOverKafka() {
	for _, r := range s.rows {
		want := int64(r.kafkaAndJava)
		switch r.kafkaAndJava {
		case asAsked, beyondAll:
			want = -1
		case 0:
			want = int64(s.first)
		}
		name := r.name(kafkaReader)
		got := s.kafka.want(0, offsetFetch(name, s.name, 0)).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Offset
		same(s.t, "K4: the offset of "+name, got, want)
		s.noteRead(name, uint64(got))
	}
}

func (s *positionStream) readByCommand() {
	for _, r := range s.rows {
		outcome := s.node.Run(s.t, "consume", s.name, "--name", r.name(commandReader), "--offset", "next")
		outcome.Want(0)
		s.noteRead(r.name(commandReader), positionsEnd-uint64(len(strings.Fields(outcome.Out))))
	}
}

// subscribe acts as RabbitMQ's stream clients do, except that adding 1 to the highest number does not overflow.
func (s *positionStream) subscribe(reader string) {
	config := client.Config{Addr: s.node.Stream}
	if reader == javaReader {
		config.Properties = map[string]string{"product": "RabbitMQ Stream", "platform": "Java"}
	}
	ctx := bounded(s.t)
	conn, err := client.Dial(ctx, config)
	harness.Must(s.t, err)
	s.t.Cleanup(conn.Abort)
	for _, r := range s.rows {
		name := r.name(reader)
		consumer := client.ConsumerConfig{
			Stream: s.name, Offset: client.Next(), Properties: map[string]string{"name": name}, StoredChunks: true, Credit: 1, ManualCredit: true,
			Deliver: func(d *client.Delivery) { s.noteRead(name, uint64(d.Header.BaseOffset)) },
		}
		if reader == memberReader {
			consumer.Properties["single-active-consumer"] = "true"
		} else if stored, err := conn.QueryOffset(ctx, name, s.name); client.Code(err) != wire.CodeNoOffset {
			harness.Must(s.t, err)
			if stored > 0 || reader != javaReader {
				consumer.Offset = wire.FromOffset(min(stored, beyondAll-1) + 1)
			}
		}
		_, err := conn.Subscribe(ctx, consumer)
		harness.Must(s.t, err)
	}
}

// subscribeOverAMQP returns a function that waits for the first deliveries.
func (s *positionStream) subscribeOverAMQP() (await func()) {
	socket, err := net.DialTimeout("tcp", s.node.AMQP, hangs)
	harness.Must(s.t, err)
	s.t.Cleanup(func() { _ = socket.Close() })
	harness.Must(s.t, socket.SetDeadline(time.Now().Add(hangs)))
	frames := []byte(amqp091.ProtocolHeader)
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionStartOK{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionTuneOK{})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionOpen{VirtualHost: "/"})
	frames = amqp091.AppendMethod(frames, 1, &amqp091.ChannelOpen{})
	frames = amqp091.AppendMethod(frames, 1, &amqp091.BasicQos{PrefetchCount: 1})
	tracks := amqp091.Table(nil).With("x-stream-automatic-offset-tracking", amqp091.Flag(true))
	for _, r := range s.rows {
		frames = amqp091.AppendMethod(frames, 1, &amqp091.BasicConsume{Queue: s.name, Tag: r.name(amqpReader), Arguments: tracks})
	}
	_, err = socket.Write(frames)
	harness.Must(s.t, err)

	in := bufio.NewReader(socket)
	var consumers int
	var tag string // of the latest delivery
	readFrame := func() {
		switch frame := readAMQPFrame(s.t, in); frame.Type {
		case amqp091.FrameMethod:
			method, err := new(amqp091.Decoder).Method(frame.Payload)
			harness.Must(s.t, err)
			switch m := method.(type) {
			case *amqp091.BasicConsumeOK:
				consumers++
			case *amqp091.BasicDeliver:
				tag = string(m.Tag)
			case *amqp091.ChannelClose, *amqp091.ConnectionClose:
				s.t.Fatalf("got %T%+[1]v", m)
			}
		case amqp091.FrameHeader:
			var properties amqp091.Properties
			_, err := amqp091.DecodeHeader(frame.Payload, &properties)
			harness.Must(s.t, err)
			offset, _ := properties.Headers.Get("x-stream-offset")
			s.noteRead(tag, offset.Bits())
		}
	}
	for consumers < len(s.rows) {
		readFrame()
	}
	return func() {
		for _, r := range s.rows {
			for r.amqp != beyondAll {
				if _, ok := s.hasRead(r.name(amqpReader)); ok {
					break
				}
				readFrame()
			}
		}
	}
}

func readAMQPFrame(t *testing.T, in *bufio.Reader) amqp091.Frame {
	head, err := in.Peek(amqp091.HeadSize)
	harness.Must(t, err)
	raw := make([]byte, amqp091.FrameSize(head))
	_, err = io.ReadFull(in, raw)
	harness.Must(t, err)
	frame, err := amqp091.DecodeFrame(raw)
	harness.Must(t, err)
	return frame
}
