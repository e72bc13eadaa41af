package client

import (
	"bytes"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestMessage_roundTrip(t *testing.T) {
	at := time.UnixMilli(1764496800123)
	sent := Message{Body: []byte{0xff}, ID: "i", CorrelationID: "c", Subject: "s", ReplyTo: "r", ContentType: "t", ContentEncoding: "e", Created: at,
		Properties: map[string]any{"nil": nil, "bool": true, "big": int64(math.MinInt64), "int": 7, "uint": uint8(8), "inf": math.Inf(1),
			"float": float32(0.5), "text": "ü", "bytes": []byte("text"), "time": at, "named": time.Second}}
	raw, err := sent.encode(nil)
	if err != nil {
		t.Fatal(err)
	}
	got := messageOf("s", Record{Offset: 3, Timestamp: 5, Message: raw})
	want := sent
	want.Stream = "s"
	want.Offset = 3
	want.Timestamp = time.UnixMilli(5)
	want.Raw = bytes.Clone(raw)
	want.Properties["int"] = int64(7)
	want.Properties["uint"] = int64(8)
	want.Properties["float"] = 0.5
	want.Properties["named"] = int64(1e9)
	clear(raw) // the message has memory of its own
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if raw, _ = new(Message).encode(nil); len(messageOf("s", Record{Message: raw}).Body) != 0 {
		t.Error("an empty message has a body")
	}
	if got := messageOf("s", Record{Message: []byte("plain")}); string(got.Body) != "plain" {
		t.Errorf("bytes that are not AMQP 1.0 arrive as %q", got.Body)
	}
}

func TestMessage_badProperties(t *testing.T) {
	for _, m := range []Message{
		{ID: "\xff"}, {Properties: map[string]any{"\xff": 1}}, {Properties: map[string]any{"k": "\xff"}},
		{Properties: map[string]any{"k": []int{1}}}, {Properties: map[string]any{"k": uint64(math.MaxUint64)}},
	} {
		if _, err := m.encode(nil); !errors.Is(err, ErrProperty) {
			t.Errorf("%+v: %v", m, err)
		}
	}
}

func FuzzMessage(f *testing.F) {
	f.Fuzz(func(t *testing.T, b []byte) {
		if m := messageOf("s", Record{Message: b}); !bytes.Equal(m.Raw, b) {
			t.Errorf("%x became %x", b, m.Raw)
		}
		raw, err := (&Message{Body: b, Properties: map[string]any{"k": b}}).encode(nil)
		if m := messageOf("s", Record{Message: raw}); err != nil || !bytes.Equal(m.Body, b) || !bytes.Equal(m.Properties["k"].([]byte), b) {
			t.Errorf("%x came back as %+v, %v", b, m, err)
		}
	})
}
