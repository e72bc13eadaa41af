package rig

import (
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/wire"
)

// SourcePassword is the password of the user "mover", with which tests' feeds log in.
const SourcePassword = "a secret of the source"

// mirrorTimeout bounds every wait for a mirror.
const mirrorTimeout = time.Minute

// Site is a node on which a test manages mirrors.
type Site struct {
	T *testing.T
	*harness.Node
}

// Expect runs a command, and checks its exit code and a part of its output.
func (s Site) Expect(code int, part, line string, args ...string) string {
	s.T.Helper()
	passwords := []string{"MILLRACE_FROM_PASSWORD=" + SourcePassword, "MILLRACE_NEW_PASSWORD=" + SourcePassword}
	c := s.StartCommand(s.T, nil, slices.Concat(passwords, strings.Fields(line), args)...)
	c.Wait(10 * mirrorTimeout) // a promotion may wait for a large copy
	outcome := c.Finish()
	if strings.Contains(outcome.Text(), SourcePassword) {
		s.T.Fatalf("the command prints the password: %v", outcome)
	}
	return outcome.Want(code, part)
}

// Run runs a command that must succeed.
func (s Site) Run(line string, args ...string) string {
	s.T.Helper()
	return s.Expect(0, "", line, args...)
}

// Await waits until a mirror has a state, or any if that is empty, and a next offset of at least next.
func (s Site) Await(stream string, state mirror.State, next uint64) (m mirror.Mirror) {
	s.T.Helper()
	Retry(s.T, mirrorTimeout, func() error {
		var report mirror.Report
		if err := s.Call("GET", mirror.Path, nil, &report); err != nil {
			return err
		}
		short := "" // a mirror that has caught up must lack nothing
		for _, m = range report.Mirrors {
			if m.Stream == stream && (state == "" || m.State == state) && m.Next >= next {
				return nil
			}
			if m.Stream == stream && m.State == mirror.CaughtUp && m.Next < next {
				short = "R3: "
			}
		}
		return fmt.Errorf("%s%s is not %s at %d: %+v", short, stream, state, next, report)
	})
	return m
}

// Connect opens a connection that ends with the test.
func (s Site) Connect() *client.Conn { return Dial(s.T, s.Node) }

// A Message is what a consumer can see of one.
type Message struct {
	Offset    uint64
	Timestamp int64
	CRC       uint32
}

// Messages reads a stream of any broker from an offset up to next.
func Messages(t *testing.T, conn *client.Conn, stream string, from, next uint64) (list []Message) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), mirrorTimeout)
	defer cancel()
	arrived := make(chan []Message)
	var consumer *client.Consumer
	Retry(t, mirrorTimeout, func() (err error) {
		consumer, err = conn.Subscribe(ctx, client.ConsumerConfig{Stream: stream, Offset: wire.FromOffset(from), StoredChunks: true, Deliver: func(d *client.Delivery) {
			var some []Message
			for r := range d.Records() {
				some = append(some, Message{uint64(r.Offset), int64(r.Timestamp), crc32.ChecksumIEEE(r.Message)})
			}
			select {
			case arrived <- some:
			case <-ctx.Done():
			}
		}})
		return err
	})
	for len(list) == 0 || list[len(list)-1].Offset+1 < next {
		select {
		case some := <-arrived:
			list = append(list, some...)
		case <-ctx.Done():
			t.Fatalf("V10: %s ends after %d messages, before offset %d", stream, len(list), next)
		}
	}
	cancel()
	if err := consumer.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(list, func(m Message) bool { return m.Offset >= next })
}

// SameMessages fails at the first difference.
func SameMessages(t *testing.T, got, want []Message) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("R3: message %d is %+v, want %+v", i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Fatalf("R3: there are %d messages, want %d", len(got), len(want))
	}
}

// Tracking describes the stored offset and the sequence of each reference, as clients get them.
func Tracking(t *testing.T, conn *client.Conn, stream string, references ...string) (text string) {
	t.Helper()
	Retry(t, mirrorTimeout, func() error {
		text = ""
		for _, reference := range references {
			offset, err := conn.QueryOffset(t.Context(), reference, stream)
			if err == nil {
				text += fmt.Sprintf("%s stored %d; ", reference, offset)
			} else if client.Code(err) != wire.CodeNoOffset {
				return err
			}
			sequence, err := conn.QuerySequence(t.Context(), reference, stream)
			if err != nil {
				return err
			} else if sequence != 0 {
				text += fmt.Sprintf("%s published %d; ", reference, sequence)
			}
		}
		return nil
	})
	return strings.TrimSuffix(text, "; ")
}
