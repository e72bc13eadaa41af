package client

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/compress"
)

func reliable(t *testing.T, cfg Config, how Recovery, p PublisherConfig) *ReliablePublisher {
	t.Helper()
	cfg.Timeout = hangs
	pub, err := NewReliablePublisher(t.Context(), cfg, how, p)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pub.Close)
	return pub
}

// messages returns what a stream holds.
func (f *fakeStream) messages(t *testing.T) (all []string) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range f.chunks {
		header, err := chunk.DecodeClient(b)
		if err != nil {
			t.Fatal(err)
		}
		d := Delivery{Header: header, Data: b[wire.ChunkHeaderSize:]}
		for r, err := range d.Records() {
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, string(r.Message))
		}
	}
	return all
}

// unreliable makes a server drop connections, before or after it stores a frame.
func (s *fakeServer) unreliable(seed uint64) {
	random := rand.New(rand.NewPCG(seed, seed))
	s.answerTo(wire.KeyPublish, func(f *fakeSession, q wire.Command) bool {
		switch random.IntN(20) {
		case 0:
			return f.drop()
		case 1: // the confirm is lost
			p := *f
			p.conn = discard{f.conn}
			p.publish(q.(*wire.Publish))
			return f.drop()
		}
		return false
	})
}

func TestReliablePublisher_lostConnections(t *testing.T) {
	t.Parallel()
	for _, reference := range []string{"ref", ""} {
		s := newFakeServer(t)
		s.stream("s").sequences["ref"] = 7
		s.unreliable(1)
		var confirmed []uint64
		p := reliable(t, Config{Addr: s.addr()}, Recovery{}, PublisherConfig{Stream: "s", Reference: reference, FrameMessages: 10, Window: 100,
			Confirmed: func(ids []uint64) { confirmed = append(confirmed, ids...) }})
		first := p.Last() + 1
		var want []string
		for i := range 2000 {
			message := fmt.Sprint("message ", i)
			want = append(want, message)
			if id, err := p.Publish([]byte(message)); err != nil || id != first+uint64(i) {
				t.Fatalf("%s: id %d, %v", message, id, err)
			}
		}
		if err := p.Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		got := s.stream("s").messages(t)
		if reference == "" {
			times, twice := map[string]int{}, 0
			for _, message := range got {
				times[message]++
				if times[message] == 2 {
					twice++
				}
			}
			if twice == 0 || twice > int(p.Repeated()) {
				t.Errorf("%d messages are stored more than once, %d may be", twice, p.Repeated())
			}
			got = slices.SortedFunc(maps.Keys(times), func(a, b string) int { return number(a) - number(b) })
		} else if p.Repeated() != 0 {
			t.Errorf("%d messages may be stored twice in spite of the reference", p.Repeated())
		}
		if !slices.Equal(got, want) {
			t.Errorf("reference %q: %d messages are stored, or in another order", reference, len(got))
		}
		if len(confirmed) != len(want) || !slices.IsSorted(confirmed) || p.Unconfirmed() != 0 || p.SettledUpTo() != p.Last() {
			t.Errorf("reference %q: %d confirms, %d messages open, settled up to %d of %d", reference, len(confirmed), p.Unconfirmed(), p.SettledUpTo(), p.Last())
		}
	}
}

// number returns a message's number.
func number(message string) (n int) {
	_, _ = fmt.Sscanf(message, "message %d", &n)
	return n
}

// Every kind of entry is resent unchanged, even if the next broker has a smaller frame limit.
func TestReliablePublisher_sendsAgainAsItWas(t *testing.T) {
	s := newFakeServer(t)
	s.stream("s")
	held := make(chan bool)
	dropped := false
	var got []string
	s.answerTo(wire.KeyPublish, func(f *fakeSession, q wire.Command) bool {
		p := q.(*wire.Publish)
		if !dropped {
			if entries := p.Entries(); p.Version == 1 && p.Count == 1 {
				if e, _ := entries.Next(); e.PublishingID == 9 {
					dropped = true
					<-held
					return f.drop()
				}
			}
			return true
		}
		entries := p.Entries()
		for e, ok := entries.Next(); ok; e, ok = entries.Next() {
			got = append(got, fmt.Sprintf("v%d %d %s %d %x", p.Version, e.PublishingID, e.Filter, e.Records, e.Raw))
		}
		return false
	})
	p := reliable(t, Config{Addr: s.addr()}, Recovery{}, PublisherConfig{Stream: "s", FrameMessages: 3})
	largest := make([]byte, 1000-wire.PublishOverhead)
	err := errors.Join(p.Send(1, []byte("a")), p.SendFiltered(2, "eu", []byte("b")), p.SendFiltered(3, "", []byte("c")),
		p.SendSubBatch(4, chunk.CompressionGzip, []byte("d"), []byte("e")), p.Send(6, nil), p.Send(8, largest), p.Send(9, []byte("f")), p.Flush())
	if err != nil {
		t.Fatal(err)
	}
	s.mu.Lock()
	s.tune.FrameMax = 1000
	s.mu.Unlock()
	close(held)
	if err := p.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	var pack compress.Packer
	packed, size, err := pack.Pack(chunk.CompressionGzip, [][]byte{[]byte("d"), []byte("e")})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"v1 1  1 0000000161", "v2 2 eu 1 0000000162", "v2 3  1 0000000163",
		fmt.Sprintf("v1 4  2 %x", chunk.AppendSubBatch(nil, chunk.CompressionGzip, 2, uint32(size), packed)),
		"v1 6  1 00000000", fmt.Sprintf("v1 8  1 %x", chunk.AppendSimple(nil, largest)), "v1 9  1 0000000166"}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if err := p.Send(9, nil); !errors.Is(err, ErrOrder) {
		t.Errorf("an id twice: %v", err)
	}
}

// Permanent errors end a publisher within the expected time.
func TestReliablePublisher_ends(t *testing.T) {
	const waitTimeout = 300 * time.Millisecond
	rows := []struct {
		name   string
		change func(*fakeServer) // before the connection is dropped
		want   error
		code   wire.ResponseCode
	}{
		{"no broker is left", func(s *fakeServer) { s.listener.Close() }, ErrNoBroker, 0},
		{"another publisher went on under the reference", func(s *fakeServer) {
			stream := s.stream("s")
			stream.mu.Lock()
			defer stream.mu.Unlock()
			stream.sequences["ref"] = 99
		}, ErrTakenOver, 0},
		{"the stream was deleted", func(s *fakeServer) {
			s.mu.Lock()
			delete(s.streams, "s")
			s.mu.Unlock()
		}, nil, wire.CodeStreamDoesNotExist},
	}
	for _, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newFakeServer(t)
				s.stream("s")
				how := Recovery{Patience: waitTimeout}
				if r.code != 0 {
					how.Patience = hangs
				}
				s.answerTo(wire.KeyPublish, func(f *fakeSession, _ wire.Command) bool {
					r.change(s)
					return f.drop()
				})
				var ended []error
				p := reliable(t, Config{Addr: s.addr()}, how, PublisherConfig{Stream: "s", Reference: "ref", Ended: func(err error) { ended = append(ended, err) }})
				_, err := p.Publish(nil)
				if err = errors.Join(err, p.Drain(t.Context())); r.want != nil && !errors.Is(err, r.want) || r.code != 0 && Code(err) != r.code {
					t.Errorf("ended by %v", err)
				}
				if p.Err() == nil || p.Outage() == nil || p.Unconfirmed() != 1 || p.SettledUpTo() != 0 {
					t.Errorf("err %v, outage %v, %d open, settled up to %d", p.Err(), p.Outage(), p.Unconfirmed(), p.SettledUpTo())
				}
				if _, err := p.Publish(nil); err == nil && p.Flush() == nil {
					t.Error("it takes more messages")
				}
				p.Close()
				if len(ended) != 1 || !errors.Is(ended[0], p.Err()) {
					t.Errorf("Ended got %v, want %v once", ended, p.Err())
				}
			})
		})
	}
}

// The constructor fails if no broker answers.
func TestReliable_neverConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gone := freeAddress(t)
		_, err := NewReliablePublisher(t.Context(), Config{Addr: gone}, Recovery{}, PublisherConfig{Stream: "s"})
		if err == nil || !strings.Contains(err.Error(), gone) {
			t.Errorf("publisher: %v", err)
		}
		s := newFakeServer(t)
		_, err = NewReliableConsumer(t.Context(), Config{Addr: s.addr()}, Recovery{}, ConsumerConfig{Stream: "s", Deliver: func(*Delivery) {}})
		if Code(err) != wire.CodeStreamDoesNotExist {
			t.Errorf("consumer of a missing stream: %v", err)
		}
	})
}

// A permanent refusal settles the message. After a temporary one, the message and all later ones
// are resent.
func TestReliablePublisher_refusals(t *testing.T) {
	s := newFakeServer(t)
	s.stream("s")
	refuse := map[uint64]wire.ResponseCode{3: wire.CodePreconditionFailed, 5: wire.CodeStreamNotAvailable}
	s.answerTo(wire.KeyPublish, func(f *fakeSession, q wire.Command) bool {
		p := q.(*wire.Publish)
		entries := p.Entries()
		e, _ := entries.Next()
		code, refused := refuse[e.PublishingID]
		if refused {
			delete(refuse, e.PublishingID)
			_, _ = f.conn.Write(wire.AppendPublishError(nil, p.PublisherID, []uint64{e.PublishingID}, code))
		}
		return refused
	})
	var refused []wire.PublishingError
	p := reliable(t, Config{Addr: s.addr()}, Recovery{}, PublisherConfig{Stream: "s", FrameMessages: 1,
		Refused: func(r []wire.PublishingError) { refused = append(refused, r...) }})
	for i := range 8 {
		if _, err := p.Publish(fmt.Append(nil, "message ", i+1)); err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(refused, []wire.PublishingError{{ID: 3, Code: wire.CodePreconditionFailed}}) {
		t.Errorf("refused %v", refused)
	}
	got := map[int]bool{}
	for _, message := range s.stream("s").messages(t) {
		got[number(message)] = true
	}
	if len(got) != 7 || got[3] {
		t.Errorf("stored %v", got)
	}
}
