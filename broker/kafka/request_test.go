package kafka

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/internal/wait"
)

// recorded is a connection whose client has sent some bytes, which arrive in pieces, and then closed it.
type recorded struct {
	net.Conn
	rest  []byte
	piece int
}

func (r *recorded) SetReadDeadline(time.Time) error { return nil }

func (r *recorded) Read(b []byte) (int, error) {
	if len(r.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(b[:min(len(b), r.piece)], r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

func inputOf(sent []byte, piece int) (*input, *admission.Budget) {
	budget := admission.NewBudget(64 << 20)
	frames := socket.NewReader(&recorded{rest: sent, piece: piece}, requestBytesMax)
	frames.Account = budget.Open(func() {})
	frames.ReserveLargeFrames(&wait.Waiter{})
	return &input{frames: frames, account: frames.Account}, budget
}

func frameOf(q kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("worker-7")).AppendRequest(nil, q, 42)
}

func produceOf(version int16, batches ...[]byte) *kmsg.ProduceRequest {
	q := &kmsg.ProduceRequest{Version: version, Acks: -1, TimeoutMillis: 3000, Topics: []kmsg.ProduceRequestTopic{{Topic: "empty"}, {Topic: "orders"}}}
	for i, batch := range batches {
		p := kmsg.ProduceRequestTopicPartition{Partition: int32(i), Records: batch}
		p.UnknownTags.Set(7, []byte("tag"))
		q.Topics[1].Partitions = append(q.Topics[1].Partitions, p)
	}
	return q
}

func eachServed(visit func(kmsg.Request)) {
	for key, c := range calls {
		for version := c.oldest; version <= c.newest; version++ {
			visit(header{key: key, version: version}.request())
		}
	}
}

func TestHeader_ofEachCallAndVersion(t *testing.T) {
	eachServed(func(q kmsg.Request) {
		in, _ := inputOf(frameOf(q), 1)
		want := header{key: kmsg.Key(q.Key()), version: q.GetVersion(), correlation: 42, clientID: "worker-7"}
		if got := in.header(requestBytesMax); got != want || !bytes.Equal(in.take(in.left), q.AppendTo(nil)) || in.err != nil {
			t.Errorf("got %+v and %v, want %+v", got, in.err, want)
		}
	})
}

// Each input ends where the refusal is due, so reading on would give io.EOF instead.
func TestHeader_refusesAtOnce(t *testing.T) {
	for _, c := range []struct{ sent, want string }{
		{sent: "\xff\xff\xff\xff", want: "the limit is 104857600"},
		{sent: "\x06\x40\x00\x01", want: "the limit is 104857600"},
		{sent: "\x00\x05\x00\x00\x00\x02", want: "the limit is 262144"},
		{sent: "\x00\x09\x00\x00\x00\x03", want: "the limit is 524288"},
		{sent: "\x00\x00\x00\x01", want: "truncated"},
		{sent: "\x00\x00\x00\x20\x00\x2b\x00\x01\x00\x00\x00\x01", want: "ElectLeaders (call 43) in version 1"},
		{sent: "\x00\x00\x00\x20\x00\x01\x00\x0d\x00\x00\x00\x01", want: "Fetch (call 1) in version 13"},
		{sent: "\x00\x00\x00\x20\x00\x03\x00\x01\x00\x00\x00\x01\x7f\xff", want: "truncated"},
		{sent: "\x00\x00\x00\x20\x00\x03\x00\x09\x00\x00\x00\x01\xff\xff\x7f", want: "127 tagged fields"},
		{sent: "\x00\x00\x00\x20\x00\x03\x00\x09\x00\x00\x00\x01\xff\xff\xff\xff\xff\xff\xff", want: "varint"},
	} {
		in, _ := inputOf([]byte(c.sent), 1)
		if in.header(requestBytesMax); !errors.Is(in.err, errRequest) || !strings.Contains(in.err.Error(), c.want) {
			t.Errorf("%x: %v, want %q", c.sent, in.err, c.want)
		}
	}
}

func TestReadProduce_holdsOneBatchAtATime(t *testing.T) {
	const bytesMax = 1 << 20
	batches := [][]byte{[]byte("small"), bytes.Repeat([]byte("abc"), bytesMax/3), make([]byte, 3*bytesMax), bytes.Repeat([]byte("d"), bytesMax)}
	for version := range calls[kmsg.Produce].newest + 1 {
		in, budget := inputOf(append(frameOf(produceOf(version, batches...)), frameOf(&kmsg.MetadataRequest{})...), 5000)
		p := readProduce(in, in.header(requestBytesMax).version, bytesMax, func(o *outcome, batch []byte) error {
			if o.key.topic != "orders" || !bytes.Equal(batch, batches[o.key.partition]) {
				t.Errorf("version %d: %+v has the wrong bytes", version, o.key)
			}
			if held := int(budget.Held()); held < len(batch)-admission.TightBytes || held > bytesMax+admission.LargeBytes {
				t.Errorf("version %d: a batch of %d bytes counts as %d", version, len(batch), held)
			}
			return nil
		})
		var got []int16
		for _, o := range p.outcomes {
			got = append(got, codeOf(o.err, unknownServerError))
		}
		want := []int16{0, 0, messageTooLarge, 0}
		if version < 3 {
			want = slices.Repeat([]int16{unsupportedVersion}, 4)
		}
		if !slices.Equal(got, want) || p.acks != -1 || p.timeout != 3*time.Second || budget.Held() > admission.LargeBytes {
			t.Errorf("version %d: codes %v, %+v, %d bytes held", version, got, p, budget.Held())
		}
		if next := in.header(requestBytesMax); next.key != kmsg.Metadata || in.err != nil {
			t.Errorf("version %d: the next request is %+v, %v", version, next, in.err)
		}
	}
}

func TestReadProduce_neverPassesOnPartOfABatch(t *testing.T) {
	whole := frameOf(produceOf(9, []byte("first batch"), []byte("other batch")))
	for end := range len(whole) {
		in, _ := inputOf(whole[:end], 3)
		readProduce(in, in.header(requestBytesMax).version, 100, func(_ *outcome, batch []byte) error {
			if !bytes.HasSuffix(batch, []byte(" batch")) {
				t.Errorf("cut at %d: got %q", end, batch)
			}
			return nil
		})
		if in.err == nil {
			t.Errorf("cut at %d: no error", end)
		}
	}
}

func TestReadProduce_boundsItsPartitions(t *testing.T) {
	in, _ := inputOf(frameOf(produceOf(9, make([][]byte, producedMax+1)...)), 5000)
	if p := readProduce(in, in.header(requestBytesMax).version, 100, nil); !errors.Is(in.err, errRequest) || len(p.outcomes) > 0 {
		t.Errorf("%d partitions are read, with %v", len(p.outcomes), in.err)
	}
}

// FuzzRequest reads a header and its body. kmsg must find the same batches in a Produce, and the same partitions in a Fetch.
func FuzzRequest(f *testing.F) {
	eachServed(func(q kmsg.Request) { f.Add(frameOf(q), uint8(200)) })
	f.Add(frameOf(produceOf(3, []byte("a"), nil)), uint8(0))
	f.Add(frameOf(produceOf(9, []byte("a"), []byte("bc"))), uint8(2))
	f.Add(frameOf(mixedFetch(4, 2)), uint8(0))
	f.Add(frameOf(mixedFetch(12, 3)), uint8(9))
	f.Fuzz(func(t *testing.T, sent []byte, piece uint8) {
		in, _ := inputOf(sent, int(piece)+1)
		h := in.header(requestBytesMax)
		if in.err != nil || !isServed(h.key, h.version) {
			return
		}
		end := 4 + int(binary.BigEndian.Uint32(sent))
		q := h.request()
		decodes := end <= len(sent) && q.ReadFrom(sent[end-in.left:end]) == nil
		switch q := q.(type) {
		case *kmsg.FetchRequest:
			in = in.rest()
			bound := fetchBytesBound(in.left)
			f := readFetch(in, h)
			if frame, _ := f.encode(); len(frame) > encodedBytesMax(f.byTopic()) || in.err == nil && f.bytes > bound {
				t.Errorf("it takes %d bytes, and its answer %d", f.bytes, len(frame))
			}
			if decodes && in.err == nil && !f.incremental && !slices.Equal(readPartitions(f), askedPartitions(q)) {
				t.Errorf("got %q, and kmsg has %q", readPartitions(f), askedPartitions(q))
			}
		case *kmsg.ProduceRequest:
			var got, want []string
			p := readProduce(in, h.version, len(sent), func(o *outcome, batch []byte) error {
				got = append(got, fmt.Sprint(o.key.topic, o.key.partition, batch))
				return nil
			})
			for _, topic := range q.Topics {
				for _, partition := range topic.Partitions {
					want = append(want, fmt.Sprint(topic.Topic, partition.Partition, partition.Records))
				}
			}
			if decodes && in.err == nil && p.refusal == nil && !slices.Equal(got, want) {
				t.Errorf("got %q, and kmsg has %q", got, want)
			}
		}
	})
}
