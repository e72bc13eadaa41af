package harness

import (
	"cmp"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/osiris"
	"github.com/millrace/millrace/wire/osiris/osiristest"
)

// FakeRabbit answers what a mirror asks of RabbitMQ, from logs that a test writes chunk by chunk.
// It accepts every login. The tests in integration/goclient make the same checks with the real one.
type FakeRabbit struct {
	// Flags are those of `millrace mirror create`.
	Flags []string

	addr     *net.TCPAddr
	mu       sync.Mutex // guards all below, and the sessions' fields
	logs     map[string][]osiristest.Chunk
	sessions map[*fakeSession]bool
	apiDown  bool
	down     bool
	silent   bool
	maxAge   string       // of all streams
	leader   *net.TCPAddr // of all streams
	fakeOddities
}

type fakeSession struct {
	name          string // of the connection
	raw           *client.Raw
	subscriptions map[uint8]*fakeSubscription
}

type fakeSubscription struct {
	stream string
	at     int // index of the next chunk
	credit int
	limit  int // RabbitMQ begins to send only above this credit
	all    bool
}

// StartFakeRabbit starts one without streams.
func StartFakeRabbit(t testing.TB) *FakeRabbit {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := &FakeRabbit{addr: l.Addr().(*net.TCPAddr), logs: map[string][]osiristest.Chunk{}, sessions: map[*fakeSession]bool{}}
	r.leader = r.addr
	api := httptest.NewServer(http.HandlerFunc(r.definitions))
	r.Flags = []string{"--from", "rabbitmq-stream://mover@" + l.Addr().String(), "--from-http", api.URL}
	t.Cleanup(func() {
		l.Close()
		api.Close()
		r.SetDown(true)
	})
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go r.serve(&fakeSession{raw: client.NewRaw(conn), subscriptions: map[uint8]*fakeSubscription{}})
		}
	}()
	return r
}

// Replace gives a stream another log, and ends all connections. No chunks is an empty stream.
func (r *FakeRabbit) Replace(stream string, log ...osiristest.Chunk) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.logs[stream] = slices.Clone(log)
	r.hangUp()
}

// Append continues a stream's log.
func (r *FakeRabbit) Append(stream string, chunks ...osiristest.Chunk) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.logs[stream] = append(r.logs[stream], chunks...)
	for s := range r.sessions {
		r.deliver(s)
	}
}

// Delete removes a stream.
func (r *FakeRabbit) Delete(stream string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.logs, stream)
	r.hangUp()
}

// Follow names another one as the leader of all streams.
func (r *FakeRabbit) Follow(leader *FakeRabbit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leader = leader.addr
}

// SetDown ends all connections of the stream port. While down is true, it ends new ones too.
func (r *FakeRabbit) SetDown(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.down = down
	r.hangUp()
}

// SetAPIDown lets the HTTP API fail while down is true.
func (r *FakeRabbit) SetAPIDown(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.apiDown = down
}

// SetSilent withholds all chunks, as a new leader does while it waits for its replicas.
func (r *FakeRabbit) SetSilent(silent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.silent = silent
	r.hangUp()
}

// SetMaxAge gives all streams that argument.
func (r *FakeRabbit) SetMaxAge(age string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.maxAge = age
}

func (r *FakeRabbit) hangUp() {
	for s := range r.sessions {
		s.raw.Close()
	}
	clear(r.sessions)
}

func (r *FakeRabbit) definitions(w http.ResponseWriter, req *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.apiDown {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if name, ok := strings.CutPrefix(req.URL.Path, "/api/queues///"); ok {
		_ = json.NewEncoder(w).Encode(map[string]any{"messages": len(r.logs[name]), "leader": "rabbit@" + r.leader.String()})
		return
	}
	if r.describeNodes(w, req) {
		return
	}
	queues := []any{}
	arguments := map[string]string{"x-queue-type": "stream"}
	if r.maxAge != "" {
		arguments["x-max-age"] = r.maxAge
	}
	for name := range r.logs {
		queues = append(queues, map[string]any{"vhost": "/", "name": name, "arguments": r.argumentsOf(name, arguments)})
	}
	file := map[string]any{"queues": queues}
	maps.Copy(file, r.sections)
	_ = json.NewEncoder(w).Encode(file) // the node may be gone
}

func (r *FakeRabbit) serve(s *fakeSession) {
	defer s.raw.Close()
	r.mu.Lock()
	r.sessions[s] = !r.down
	r.mu.Unlock()
	for going := true; going; {
		payload, err := s.raw.Next()
		if err != nil {
			return
		}
		command, err := wire.FromClient(payload)
		r.mu.Lock()
		if r.frozen {
			r.mu.Unlock()
			continue
		}
		going = err == nil && r.sessions[s] && s.raw.Send(r.answer(s, command)...) == nil
		if going {
			r.deliver(s)
		}
		r.mu.Unlock()
	}
}

func (r *FakeRabbit) answer(s *fakeSession, command wire.Command) []wire.Command {
	ok := func(correlation uint32) wire.Command {
		return &wire.Response{To: command.Key(), Correlation: correlation, Code: wire.CodeOK}
	}
	switch q := command.(type) {
	case *wire.PeerProperties:
		s.name, _ = q.Properties.Get("connection_name")
		return []wire.Command{&wire.PeerPropertiesResponse{Correlation: q.Correlation, Code: wire.CodeOK, Properties: wire.PropertiesOf("product", "RabbitMQ", "version", "3.10.8")}}
	case *wire.SaslHandshake:
		return []wire.Command{&wire.SaslHandshakeResponse{Correlation: q.Correlation, Code: wire.CodeOK, Mechanisms: wire.StringsOf("PLAIN")}}
	case *wire.SaslAuthenticate:
		return []wire.Command{ok(q.Correlation), &wire.Tune{}}
	case *wire.Open:
		at := wire.PropertiesOf("advertised_host", cmp.Or(r.ownHost, "127.0.0.1"), "advertised_port", strconv.Itoa(r.advertised(r.addr)))
		return []wire.Command{&wire.OpenResponse{Correlation: q.Correlation, Code: wire.CodeOK, Properties: at}}
	case *wire.Metadata:
		stream := wire.StreamMetadata{Stream: q.Streams.Slice()[0], Code: wire.CodeOK}
		if _, exists := r.logs[stream.Stream]; !exists {
			stream.Code = wire.CodeStreamDoesNotExist
		}
		brokers := []wire.Broker{{Host: "127.0.0.1", Port: uint32(r.advertised(r.leader))}}
		if r.balancer != nil {
			brokers = append(brokers, wire.Broker{Reference: 1, Host: "127.0.0.1", Port: uint32(r.balancer.Port)})
			stream.Replicas = []uint16{1}
		}
		return []wire.Command{&wire.MetadataResponse{Correlation: q.Correlation, Brokers: wire.BrokersOf(brokers...), Streams: wire.StreamsMetadataOf(stream)}}
	case *wire.Subscribe:
		selector, _ := q.Properties.Get("chunk_selector")
		s.subscriptions[q.SubscriptionID] = &fakeSubscription{q.Stream, attach(r.logs[q.Stream], q.Offset), int(q.Credit), int(q.Credit) / 2, selector == "all"}
		return []wire.Command{ok(q.Correlation)}
	case *wire.QueryOffset:
		offset, code := storedOffset(r.logs[q.Stream], q.Reference)
		return []wire.Command{&wire.QueryOffsetResponse{Correlation: q.Correlation, Code: code, Offset: offset}}
	case *wire.Credit:
		if sub := s.subscriptions[q.SubscriptionID]; sub != nil {
			sub.credit += int(q.Credit)
		}
	case *wire.Unsubscribe:
		delete(s.subscriptions, q.SubscriptionID)
		return []wire.Command{ok(q.Correlation)}
	case *wire.Close:
		return []wire.Command{ok(q.Correlation)}
	}
	return nil
}

func storedOffset(log []osiristest.Chunk, reference string) (offset uint64, code wire.ResponseCode) {
	code = wire.CodeNoOffset
	for _, c := range log {
		decoded, err := osiris.DecodeStored(c.Stored())
		if err != nil {
			continue
		}
		step, _ := new(osiris.Fold).Add(decoded) // any chunk may be the first
		for _, o := range step.Offsets {
			if o.Reference == reference {
				offset = o.Value
				code = wire.CodeOK
			}
		}
	}
	return offset, code
}

// attach returns the index at which a subscription starts. One beyond the end gets what comes next.
func attach(log []osiristest.Chunk, spec wire.OffsetSpec) int {
	at := len(log)
	for i, c := range log {
		switch {
		case spec.Type == wire.OffsetLast && c.Type == chunk.User:
			at = i
		case spec.Type == wire.OffsetFirst, spec.Type == wire.OffsetAt && spec.Offset < uint64(c.Offset)+uint64(c.Records()):
			return i
		}
	}
	return at
}

func (r *FakeRabbit) deliver(s *fakeSession) {
	for id, sub := range s.subscriptions {
		if sub.credit <= sub.limit || r.silent || r.frozen {
			continue
		}
		for log := r.logs[sub.stream]; sub.credit > 0 && sub.at < len(log); sub.at++ {
			if r.breaks(s, sub.stream, log[sub.at].Offset) {
				return
			}
			if c := log[sub.at]; sub.all || c.Type == chunk.User {
				sub.credit--
				_ = s.raw.Send(&wire.Deliver{Version: 1, SubscriptionID: id, Chunk: c.Delivered()}) // serve notices the end
			}
		}
	}
}
