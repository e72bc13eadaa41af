package amqp091

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func unhex(text string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		panic(err)
	}
	return b
}

var goldenMethods = []struct {
	method Method
	frame  string
}{
	{&ConnectionTune{ChannelMax: 2047, FrameMax: 131072, Heartbeat: 60}, "01 0001 0000000c 000a001e 07ff 00020000 003c ce"},
	{&ChannelClose{Code: NotFound, Text: "no", Cause: (*QueueDeclare)(nil).ID()}, "01 0001 0000000d 00140028 0194 026e6f 0032000a ce"},
	{&QueueDeclare{Queue: "q", Durable: true, NoWait: true, Arguments: Table(nil).With("a", Number(Int16, 7))},
		"01 0001 00000012 0032000a 0000 0171 12 00000005 0161 73 0007 ce"},
	{&BasicPublish{Exchange: []byte("x"), RoutingKey: []byte("k"), Mandatory: true}, "01 0001 0000000b 003c0028 0000 0178 016b 01 ce"},
	{&BasicNack{DeliveryTag: 258, Requeue: true}, "01 0001 0000000d 003c0078 0000000000000102 02 ce"},
	{&ExchangeUnbindOK{}, "01 0001 00000004 00280033 ce"},
}

func TestMethod_goldenBytes(t *testing.T) {
	for _, row := range goldenMethods {
		want := unhex(row.frame)
		if got := AppendMethod(nil, 1, row.method); !bytes.Equal(got, want) {
			t.Errorf("%s is %x, want %x", row.method.ID(), got, want)
		}
		frame, err := DecodeFrame(want)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := new(Decoder).Method(frame.Payload); err != nil || !reflect.DeepEqual(got, row.method) {
			t.Errorf("%s decodes to %+v, %v", row.method.ID(), got, err)
		}
		for size := range len(frame.Payload) {
			if _, err := new(Decoder).Method(frame.Payload[:size]); err == nil {
				t.Errorf("%s decodes from its first %d bytes", row.method.ID(), size)
			}
		}
	}
}

var allProperties = Properties{
	ContentType: []byte("a"), ContentEncoding: []byte("b"), Headers: Table(nil).With("h", Flag(true)), DeliveryMode: 2, Priority: 0,
	CorrelationID: []byte("c"), ReplyTo: []byte{}, Expiration: []byte("1"), MessageID: []byte("m"), Timestamp: 9,
	Type: []byte("t"), UserID: []byte("u"), AppID: []byte("p"), ClusterID: []byte("z"),
	HasDeliveryMode: true, HasPriority: true, HasTimestamp: true,
}

func TestHeader_goldenBytes(t *testing.T) {
	want := unhex("02 0001 00000033 003c 0000 0000000000000005 fffc 0161 0162 00000004 01687401 02 00 0163 00 0131 016d" +
		"0000000000000009 0174 0175 0170 017a ce")
	if got := AppendHeader(nil, 1, 5, &allProperties); !bytes.Equal(got, want) {
		t.Errorf("the header is %x, want %x", got, want)
	}
	var p Properties
	if size, err := DecodeHeader(want[HeadSize:len(want)-1], &p); err != nil || size != 5 || !reflect.DeepEqual(p, allProperties) {
		t.Errorf("the header decodes to %+v, size %d, %v", p, size, err)
	}
}

func TestValue_readsIntegersOfEveryWidth(t *testing.T) {
	for encoded, want := range map[string]int64{
		"62 ff": -1, "42 ff": 255, "73 fffe": -2, "75 fffe": 65534, "49 fffffffd": -3, "69 fffffffd": 1<<32 - 3,
		"6c fffffffffffffffc": -4, "4c 0000000000000005": 5,
	} {
		value, _ := Table(unhex("016e" + encoded)).Get("n")
		if got, ok := value.Int(); !ok || got != want {
			t.Errorf("%s is %d, %v; want %d", encoded, got, ok, want)
		}
	}
}

// A table is invalid if it is truncated, has an unknown type, or nests too deeply.
func TestTable_valid(t *testing.T) {
	nested := func(depth int) Table {
		value := Text("deep")
		for range depth {
			value = listValue(value)
		}
		return Table(nil).With("n", value)
	}
	for name, row := range map[string]struct {
		table Table
		valid bool
	}{
		"empty":                 {nil, true},
		"deepest":               {nested(DepthMax), true},
		"too deep":              {nested(DepthMax + 1), false},
		"unknown type":          {unhex("016e 5a"), false},
		"no value":              {unhex("016e"), false},
		"half a name":           {unhex("056e"), false},
		"half a length":         {unhex("016e 53 0000"), false},
		"four gigabytes":        {unhex("016e 53 ffffffff 00"), false},
		"bad item in an array":  {unhex("016e 41 00000002 4900"), false},
		"bad field in a nested": {unhex("016e 46 00000001 07"), false},
	} {
		if row.table.Valid() != row.valid {
			t.Errorf("%s: valid is %v", name, !row.valid)
		}
	}
}

func TestDecodeFrame_refuses(t *testing.T) {
	for _, frame := range []string{"", "08 0000 00000000 00", "09 0000 00000000 ce", "03 0001 00000002 00 ce"} {
		if _, err := DecodeFrame(unhex(frame)); !errors.Is(err, ErrFrame) {
			t.Errorf("%q: %v", frame, err)
		}
	}
}

// FuzzFrame: no frame makes a decoder panic, and what decodes survives another round trip.
func FuzzFrame(f *testing.F) {
	for _, kind := range methods {
		frame := AppendMethod(nil, 1, kind.new())
		f.Add(frame[HeadSize : len(frame)-1])
	}
	header := AppendHeader(nil, 1, 5, &allProperties)
	f.Add(header[HeadSize : len(header)-1])
	f.Add([]byte(Table(nil).With("a", listValue(Text("b"), Value{Type: Nested, Data: allProperties.Headers}))))
	f.Fuzz(func(t *testing.T, payload []byte) {
		_, _ = DecodeFrame(payload)
		if m, err := new(Decoder).Method(payload); err == nil {
			frame, _ := DecodeFrame(AppendMethod(nil, 1, m))
			if again, err := new(Decoder).Method(frame.Payload); err != nil || !reflect.DeepEqual(again, m) {
				t.Errorf("%+v comes back as %+v, %v", m, again, err)
			}
		}
		var p, again Properties
		if size, err := DecodeHeader(payload, &p); err == nil {
			frame, _ := DecodeFrame(AppendHeader(nil, 1, size, &p))
			if _, err := DecodeHeader(frame.Payload, &again); err != nil || !reflect.DeepEqual(again, p) {
				t.Errorf("%+v comes back as %+v, %v", p, again, err)
			}
		}
		var copied Table
		for name, value := range Table(payload).All() {
			copied = copied.With(string(name), value)
			_, _ = value.Int()
			_ = slices.Collect(value.Items())
		}
		if Table(payload).Valid() && len(copied) != len(payload) {
			t.Errorf("a valid table of %d bytes has fields of %d bytes", len(payload), len(copied))
		}
	})
}

// listValue returns an array of the items.
func listValue(items ...Value) Value {
	list := Value{Type: Array}
	for _, item := range items {
		list.Data = AppendValue(list.Data, item)
	}
	return list
}
