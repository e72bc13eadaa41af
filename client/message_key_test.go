package client_test

import (
	"context"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/amqp"
)

func wantKey(t *testing.T, m client.Message, want string, keyed bool) {
	t.Helper()
	if key, ok := m.StoredKey(); key != want || ok != keyed || m.RoutingKey != "" {
		t.Errorf("got the key %.20q, %v and the RoutingKey %q, want %.20q, %v", key, ok, m.RoutingKey, want, keyed)
	}
}

func TestStoreKeys(t *testing.T) {
	t.Run("plain", func(t *testing.T) { storesKeys(t, chunk.CompressionNone) })
	t.Run("in sub-batches", func(t *testing.T) { storesKeys(t, chunk.CompressionZstd) })
}

func storesKeys(t *testing.T, compression chunk.Compression) {
	f := newFront(t, client.Options{StoreKeys: true, Compression: compression})
	var sent []client.Message
	for _, key := range []string{"", "k", "\xff\x00", strings.Repeat("k", 300)} {
		sent = append(sent, client.Message{RoutingKey: key, ID: "i", Body: []byte("b"), Raw: amqp.AppendKey(nil, "ignored")})
	}
	f.must(f.Publish(f.ctx, "s", sent...))
	all, _ := f.takeBatches("s", "app", client.BatchOptions{}, len(sent))
	for i, m := range sent {
		wantKey(t, all[i], m.RoutingKey, m.RoutingKey != "")
		if all[i].ID != "i" || string(all[i].Body) != "b" {
			t.Errorf("got %+v", all[i])
		}
	}
	all, _ = f.takeBatches("s", "picky", client.BatchOptions{Filter: "m.routing_key = 0xFF00"}, 1)
	wantKey(t, all[0], "\xff\x00", true)
}

func TestStoreKeys_relay(t *testing.T) {
	f := newFront(t, client.Options{StoreKeys: true})
	f.must(f.DeclareSuperStream(f.ctx, "out", 2, nil))
	f.must(f.Publish(f.ctx, "s", client.Message{RoutingKey: "k"}))
	ctx, stop := context.WithCancel(f.ctx)
	defer stop()
	f.must(f.Relay(ctx, "s", "group", "out", client.RelayOptions{}, func(_ context.Context, m client.Message) (*client.Message, error) {
		stop() // the relay still finishes this batch
		key, _ := m.StoredKey()
		return &client.Message{RoutingKey: key + "2"}, nil
	}))
	all, _ := f.takeBatches("out", "app", client.BatchOptions{}, 1)
	wantKey(t, all[0], "k2", true)
}

func TestStoreKeys_deadLetterKeepsTheKeyButRoutesByTheStream(t *testing.T) {
	f := newFront(t, client.Options{StoreKeys: true})
	f.must(f.DeclareSuperStream(f.ctx, "dead", 3, nil))
	huge := make([]byte, 1<<20)
	for _, row := range []struct {
		message client.Message
		key     string
		keyed   bool
	}{
		{message: client.Message{RoutingKey: "not stored"}},
		{message: client.Message{Raw: amqp.AppendKey(nil, "")}, keyed: true},
		{message: client.Message{Raw: amqp.AppendKey(nil, "hello2")}, key: "hello2", keyed: true},
		{message: client.Message{Raw: amqp.AppendKey(nil, "raw"), ID: "\xff"}, key: "raw", keyed: true},
		{message: client.Message{Raw: amqp.AppendKey(nil, "omitted"), Body: huge}, key: "omitted", keyed: true},
		{message: client.Message{Raw: amqp.AppendKey(nil, string(huge))}},
	} {
		row.message.Stream = "hello1" // which hashes to partition 1
		f.must(f.DeadLetter(f.ctx, "dead", row.message, errBroken))
		all, _ := f.takeBatches("dead-1", "app", client.BatchOptions{}, 1)
		wantKey(t, all[0], row.key, row.keyed)
	}
}
