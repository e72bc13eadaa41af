package mirror

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/wire"
	ot "github.com/millrace/millrace/wire/osiris/osiristest"
)

// clientDial is the network of package client, whose public API has no hook for it.
//
//go:linkname clientDial github.com/millrace/millrace/client.dialContext
var clientDial func(ctx context.Context, network, addr string) (net.Conn, error)

// slowPool returns a pool that receives 10 kB/s from a RabbitMQ in memory. That never answers one kind of request.
func slowPool(t *testing.T, ignored wire.Key) *pool {
	const address = "127.0.0.1:5552"
	network, before := new(nettest.Network), clientDial
	l, errListen := network.Listen(address)
	p, err := newPool(&catalog.Feed{Source: catalog.FeedSource{Rabbit: []string{RabbitScheme + "://" + address}}}, "/", nil, &memory{})
	if err := errors.Join(errListen, err); err != nil {
		t.Fatal(err)
	}
	clientDial = func(context.Context, string, string) (net.Conn, error) {
		conn, err := network.Dial(address)
		return nettest.SlowConn{Conn: conn, BytesPerSecond: 10_000}, err
	}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go serveAsRabbit(client.NewRaw(conn), ignored)
		}
	}()
	t.Cleanup(func() {
		p.close()
		_ = l.Close()
		time.Sleep(time.Minute) // the pool notices that its connections have ended
		clientDial = before
	})
	return p
}

func serveAsRabbit(raw *client.Raw, ignored wire.Key) {
	defer raw.Close()
	for payload, err := raw.Next(); err == nil; payload, err = raw.Next() {
		if request, err := wire.FromClient(payload); err == nil && request.Key() != ignored {
			_ = raw.Send(rabbitAnswers(request)...) // the next read notices the end
		}
	}
}

// rabbitAnswers plays a node whose streams have one chunk of 1 MB, at offset 7.
func rabbitAnswers(request wire.Command) []wire.Command {
	ok := func(id uint32) wire.Command {
		return &wire.Response{To: request.Key(), Correlation: id, Code: wire.CodeOK}
	}
	switch q := request.(type) {
	case *wire.PeerProperties:
		product := wire.PropertiesOf("product", "RabbitMQ", "version", "3.10.8")
		return []wire.Command{&wire.PeerPropertiesResponse{Correlation: q.Correlation, Code: wire.CodeOK, Properties: product}}
	case *wire.SaslHandshake:
		return []wire.Command{&wire.SaslHandshakeResponse{Correlation: q.Correlation, Code: wire.CodeOK, Mechanisms: wire.StringsOf("PLAIN")}}
	case *wire.SaslAuthenticate:
		return []wire.Command{ok(q.Correlation), &wire.Tune{}}
	case *wire.Open:
		at := wire.PropertiesOf("advertised_host", "127.0.0.1", "advertised_port", "5552")
		return []wire.Command{&wire.OpenResponse{Correlation: q.Correlation, Code: wire.CodeOK, Properties: at}}
	case *wire.Metadata:
		return []wire.Command{&wire.MetadataResponse{
			Correlation: q.Correlation, Brokers: wire.BrokersOf(wire.Broker{Host: "127.0.0.1", Port: 5552}),
			Streams: wire.StreamsMetadataOf(wire.StreamMetadata{Stream: "s", Code: wire.CodeOK}),
		}}
	case *wire.Subscribe:
		c := ot.Chunk{Offset: 7, Entries: ot.Messages(strings.Repeat("m", 1e6))}
		return []wire.Command{ok(q.Correlation), &wire.Deliver{Version: 1, SubscriptionID: q.SubscriptionID, Chunk: c.Delivered()}}
	case *wire.Unsubscribe:
		return []wire.Command{ok(q.Correlation)}
	}
	return nil
}

// The answers of a comparison wait behind chunks that take 100 s each. The chunk that is being copied still arrives.
func TestPool_requestsWaitBehindChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := slowPool(t, 0)
		conn, err := p.leader(t.Context(), "s")
		if err != nil {
			t.Fatal(err)
		}
		s, err := p.subscribe(t.Context(), conn, "s", 0)
		if err != nil {
			t.Fatal(err)
		}
		if first, err := p.firstOn(t.Context(), conn, "s"); first != 7 || err != nil {
			t.Errorf("the first offset is %d: %v", first, err)
		}
		if chunks, _, err := s.take(); len(chunks) != 1 || err != nil {
			t.Errorf("%d chunks have arrived: %v", len(chunks), err)
		}
	})
}

// The answers to the pool's probes don't keep an unanswered request alive.
func TestPool_givesUpAnUnansweredRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := slowPool(t, wire.KeySubscribe)
		conn, err := p.leader(t.Context(), "s")
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if _, err := p.subscribe(t.Context(), conn, "s", 0); err == nil || conn.Err() == nil || time.Since(began).Round(time.Second) != sourceTimeout {
			t.Errorf("after %v: %v; the connection has %v", time.Since(began), err, conn.Err())
		}
	})
}
