//go:build cases

package backups

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// waitTimeout bounds every wait, so that a test fails instead of hanging.
const waitTimeout = 90 * time.Second

// operator uses the command line and a client against one node.
type operator struct {
	t *testing.T
	*harness.Node
}

// report has the fields of the commands' JSON output.
type report struct {
	Name, Digest, Backup string
	First                uint64 `json:"first_offset"`
	Next                 uint64 `json:"next_offset"`
	Resumed              uint64 `json:"resumed_messages"`
	Streams              []report
	Stream               string
	ContinuesAt          uint64                                       `json:"continues_at"`
	Ahead                []struct{ Stream, Reference, Rewind string } `json:"consumers_ahead"`
}

func (r report) digests() map[string]string {
	all := map[string]string{}
	for _, s := range r.Streams {
		all[s.Name] = s.Digest
	}
	return all
}

func start(t *testing.T, addr, line string, args ...string) *harness.Command {
	words := append([]string{"MILLRACE_ADDR=" + addr, "MILLRACE_NEW_PASSWORD=secret"}, strings.Fields(line)...)
	return harness.StartCommand(t, nil, append(words, args...)...)
}

// expect runs a command, and checks its exit code and a part of its output.
func (o operator) expect(code int, part, line string, args ...string) string {
	o.t.Helper()
	return start(o.t, o.HTTP, line, args...).Finish().Want(code, part)
}

func (o operator) run(line string, args ...string) string {
	o.t.Helper()
	return o.expect(0, "", line, args...)
}

func (o operator) report(line string, args ...string) report {
	o.t.Helper()
	return reportOf(o.t, start(o.t, o.HTTP, line+" -o json", args...))
}

func reportOf(t *testing.T, c *harness.Command) (r report) {
	t.Helper()
	harness.Must(t, json.Unmarshal([]byte(c.Finish().Want(0)), &r))
	return r
}

// proxy returns an address of the node at which a hook runs before each call of one kind.
func (o operator) proxy(call string, before func(nth int)) string {
	target, err := url.Parse(o.HTTP)
	harness.Must(o.t, err)
	relay := httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	var calls atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/"+call) {
			before(int(calls.Add(1)))
		}
		if o.t.Context().Err() == nil {
			relay.ServeHTTP(w, r)
		}
	}))
	o.t.Cleanup(server.Close)
	return server.URL
}

// holdAt starts a command, and returns when it makes a call for the nth time. That call waits
// for release.
func (o operator) holdAt(call string, nth int, line string, args ...string) (c *harness.Command, release func()) {
	o.t.Helper()
	reached := make(chan struct{})
	held, release := context.WithCancel(o.t.Context())
	addr := o.proxy(call, func(n int) {
		if n == nth {
			close(reached)
			<-held.Done()
		}
	})
	c = start(o.t, addr, line+" -o json", args...)
	select {
	case <-reached:
	case <-c.Exited():
		o.t.Fatalf("millrace %s ended before call %d of %s: %s", line, nth, call, c.Err())
	}
	return c, release
}

func (o operator) killAt(call string, nth int, line string, args ...string) {
	o.t.Helper()
	c, _ := o.holdAt(call, nth, line, args...)
	c.Signal(syscall.SIGKILL)
	c.Wait(waitTimeout)
}

func (o operator) connect() *client.Conn {
	o.t.Helper()
	conn, err := client.Dial(o.t.Context(), client.Config{Addr: o.Stream, FrameMax: wire.FrameMaxCeiling})
	harness.Must(o.t, err)
	o.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (o operator) describe(stream string) (s admin.Stream) {
	o.t.Helper()
	harness.Must(o.t, o.Call("GET", "/api/v1/streams/%2F/"+stream, nil, &s))
	return s
}

// filler is long enough to be stored under a short id.
const filler = "the publisher that fills the stream"

// fill publishes chunks with filter values and sub-batches in turn. Each publishing id is the
// offset after its entry.
func (o operator) fill(stream string, chunks, size int) {
	o.t.Helper()
	ctx := o.t.Context()
	p, err := o.connect().DeclarePublisher(ctx, client.PublisherConfig{Stream: stream, Reference: filler})
	harness.Must(o.t, err)
	id := p.Last()
	for i := range chunks {
		id++
		body := harness.AppendMessage(nil, 1, id, size)
		if i%3 == 2 {
			id++
			harness.Must(o.t, p.SendSubBatch(id, 0, body, []byte("second")))
		} else {
			harness.Must(o.t, p.SendFiltered(id, []string{"eu", "us"}[i%3], body))
		}
		harness.Must(o.t, p.Drain(ctx))
	}
	harness.Must(o.t, p.Close(ctx))
}

// seen is a chunk as a consumer gets it.
type seen struct {
	offset, next uint64
	timestamp    int64
	crc          uint32
}

// consume returns the chunks from the first one up to next.
func (o operator) consume(stream string, next uint64, properties map[string]string) []seen {
	o.t.Helper()
	return o.consumeOn(o.connect(), stream, next, properties)
}

func (o operator) consumeOn(conn *client.Conn, stream string, next uint64, properties map[string]string) (chunks []seen) {
	o.t.Helper()
	ctx, done := context.WithTimeout(o.t.Context(), waitTimeout)
	defer done()
	arrived := make(chan seen)
	rig.Retry(o.t, waitTimeout, func() error {
		_, err := conn.Subscribe(ctx, client.ConsumerConfig{Stream: stream, Offset: wire.FromOffset(0), Properties: properties, StoredChunks: true, Deliver: func(d *client.Delivery) {
			select {
			case arrived <- seen{uint64(d.Header.BaseOffset), uint64(d.Header.Next()), int64(d.Header.Timestamp), crc32.ChecksumIEEE(d.Data)}:
			case <-ctx.Done():
			}
		}})
		return err
	})
	for len(chunks) == 0 || chunks[len(chunks)-1].next < next {
		select {
		case c := <-arrived:
			chunks = append(chunks, c)
		case <-ctx.Done():
			o.t.Fatalf("V10: %s ends after %d chunks, before offset %d", stream, len(chunks), next)
		}
	}
	return chunks
}

func (o operator) sequence(stream string) (sequence uint64) {
	o.t.Helper()
	conn := o.connect()
	rig.Retry(o.t, waitTimeout, func() (err error) {
		sequence, err = conn.QuerySequence(o.t.Context(), filler, stream)
		return err
	})
	return sequence
}

func (o operator) storedOffset(stream, reference string) uint64 {
	o.t.Helper()
	offset, err := o.connect().QueryOffset(o.t.Context(), reference, stream)
	if err != nil {
		o.t.Fatalf("%sthe offset of %s in %s: %v", rig.IfAnswered("V13", err), reference, stream, err)
	}
	return offset
}

func same(t *testing.T, what string, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("%s:\n got %v\nwant %v", what, got, want)
	}
}
