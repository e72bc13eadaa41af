package convert

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace/millrace/wire/amqp"
	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/internal/amqp10"
)

// unhex reads hexadecimal words. A word in quotes is text.
func unhex(t testing.TB, text string) (b []byte) {
	for word := range strings.FieldsSeq(text) {
		part, err := hex.DecodeString(word)
		if word[0] == '"' {
			part = []byte(strings.Trim(word, `"`))
			err = nil
		}
		if err != nil {
			t.Fatal(err)
		}
		b = append(b, part...)
	}
	return b
}

func showValue(v amqp091.Value) string {
	var parts []string
	for name, item := range v.Table().All() {
		parts = append(parts, string(name)+"="+showValue(item))
	}
	for item := range v.Items() {
		parts = append(parts, showValue(item))
	}
	if v.Type == amqp091.Nested || v.Type == amqp091.Array {
		return fmt.Sprintf("%c%s", v.Type, parts)
	}
	return fmt.Sprintf("%c:%.60s", v.Type, fmt.Sprint(plain(v)))
}

// show lists what a delivery of offset 7 has, except for that offset.
func show(d *Delivery) string {
	p := d.Properties
	text := fmt.Sprintf("%s|%s|%q", d.Exchange, d.RoutingKey, d.Body)
	for field, v := range reflect.ValueOf(p).Fields() {
		if has := reflect.ValueOf(p).FieldByName("Has" + field.Name); has.IsValid() && has.Bool() {
			text += fmt.Sprintf(" %s=%d", field.Name, v.Uint())
		} else if field.Type == reflect.TypeFor[[]byte]() && !v.IsNil() {
			text += fmt.Sprintf(" %s=%s", field.Name, v.Bytes())
		}
	}
	headers := strings.TrimPrefix(showValue(amqp091.Value{Type: amqp091.Nested, Data: p.Headers}), "F[x-stream-offset=l:7")
	return text + strings.TrimSuffix(headers, "]")
}

func TestRead(t *testing.T) {
	const uuid = "98 000102030405060708090a0b0c0d0eff"
	long := strings.Repeat("a", 256)
	var d Delivery
	for _, c := range []struct{ name, message, want string }{
		{"empty", "", `|s|""`},
		{"not AMQP", `"hi"`, `|s|"hi"`},
		{"truncated", `005372 c1 0f 02 a30a "x-exchange" a100 005375 a005`, `|s|"\x00Sr\xc1\x0f\x02\xa3\nx-exchange\xa1\x00\x00Su\xa0\x05"`},
		{"a broken map", `005374 c102 02 40`, `|s|"\x00St\xc1\x02\x02@"`},
		{"four billion nulls", `005374 c10d02 a100 f000000005ffffffff40`, `|s|"\x00St\xc1\r\x02\xa1\x00\xf0\x00\x00\x00\x05\xff\xff\xff\xff@"`},
		{"data sections and a footer", `005375 a001 "h" 005375 b000000001 "i" 005378 c10100`, `|s|"hi"`},
		{"no body", `005373 45`, `|s|""`},
		{"a value", `005373 45 005377 a101 "v"`, `|s|"\x00Sw\xa1\x01v" Type=amqp-1.0`},
		{"header", `005370 c006 03 41 5004 5209`, `|s|"" DeliveryMode=2 Priority=4 Expiration=9`},
		{"older annotations", `005372 c144 06 a315 "x-basic-delivery-mode" 5002 a310 "x-basic-priority" 5001 a312 "x-basic-expiration" a100`, `|s|"" DeliveryMode=2 Priority=1 Expiration=`},
		{"ids", `005373 c01806 5307 40 40 40 40 ` + uuid, `|s|"" CorrelationID=urn:uuid:00010203-0405-0607-0809-0a0b0c0d0eff MessageID=7`},
		{"binary and long ids", `005373 d0 00000110 00000006 a001 "b" 40 40 40 40 b100000100 "` + long + `"`, `|s|"" x-message-id=x:b x-correlation-id=S:` + long[:60]},
		{"a user that is no text", `005373 c00502 40 a001ff`, `|s|""`},
		{"another address", `005373 c00905 40404040 a102 "/e"`, `|s|"" ReplyTo=/e`},
		{"a broken address", `005373 c01105 40404040 a10a "/queues/%2"`, `|s|"" ReplyTo=/queues/%2`},
		{"dropped annotations", `005372 c11b 06 a301 "a" 41 5301 41 a30f "x-stream-offset" 5501`, `|s|""`},
		{"symbol, binary, char, uuid", `005374 c129 08 a101 "s" a301 "a" a101 "b" a001 "b" a101 "c" 73000000e9 a101 "u" ` + uuid,
			`|s|"" s=S:a b=S:b c=S:é u=S:urn:uuid:00010203-0405-0607-0809-0a0b0c0d0eff`},
	} {
		d.Read(unhex(t, c.message), "s", 7)
		if show(&d) != c.want {
			t.Errorf("%s:\n%s, want\n%s", c.name, show(&d), c.want)
		}
	}
}

// The short forms of numbers and the arrays are what Append never writes.
func TestRead_values(t *testing.T) {
	for encoded, want := range map[string]string{
		"43": "i00000000", "52ff": "i000000ff", "44": "l0000000000000000", "53ff": "l00000000000000ff", "80ffffffffffffffff": "lffffffffffffffff",
		"54ff": "Iffffffff", "55fe": "lfffffffffffffffe", "5601": "t01", "5600": "t00", "830000000000000bb7": "T0000000000000002",
		"45": "A00000000", "e004 02 50 0102": "A0000000442014202", "00 a30178 5001": "B01", "7401020304": "x0000000401020304",
	} {
		var d Delivery
		v := unhex(t, encoded)
		d.Read(append([]byte{0, 0x53, 0x74, 0xc1, byte(3 + len(v)), 2, 0xa1, 0}, v...), "s", 7)
		header, _ := d.Properties.Headers.Get("")
		if b := amqp091.AppendValue(nil, header); fmt.Sprintf("%c%x", b[0], b[1:]) != want {
			t.Errorf("%s: %c%x, want %s", encoded, b[0], b[1:], want)
		}
	}
}

func full() *amqp091.Properties {
	var headers amqp091.Table
	for _, kind := range "bBsuIilfdVT" {
		headers = headers.With("x-"+string(kind), amqp091.Number(amqp091.Type(kind), 0xfe))
	}
	nested := amqp091.Value{Type: amqp091.Nested, Data: amqp091.Table{}.With("k", listValue())}
	headers = headers.With("x-list", listValue(amqp091.Flag(true), nested, amqp091.Text(strings.Repeat("é", 300))))
	headers = headers.With("text", amqp091.Text("a")).With("nul", amqp091.Text("\x00")).With("off", amqp091.Flag(false))
	return &amqp091.Properties{
		ContentType: []byte("text/plain"), ContentEncoding: []byte{}, Headers: headers, DeliveryMode: 2, Priority: 9,
		CorrelationID: []byte("urn:uuid:00010203-0405-0607-0809-0a0b0c0d0eff"), ReplyTo: []byte("a b/é"), Expiration: []byte("60000"),
		MessageID: []byte("m"), Timestamp: 1700000000, Type: []byte("order"), UserID: []byte("ada"), AppID: []byte("shop"),
		HasDeliveryMode: true, HasPriority: true, HasTimestamp: true,
	}
}

func TestAppend_comesBackWithoutAllocations(t *testing.T) {
	p, exchange, key, body := full(), []byte("x"), []byte("k"), []byte("body")
	var message []byte
	var d Delivery
	if n := testing.AllocsPerRun(3, func() {
		message = Append(message[:0], exchange, key, p, body)
		d.Read(message, "s", 7)
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
	want := Delivery{Exchange: exchange, RoutingKey: key, Body: body, Properties: *p}
	want.Properties.Headers = append(amqp091.Table{}.With(OffsetHeader, amqp091.Number(amqp091.Int64, 7)), p.Headers...)
	if show(&d) != show(&want) || !bytes.Equal(d.Properties.Headers, want.Properties.Headers) {
		t.Errorf("\n%s, want\n%s", show(&d), show(&want))
	}
}

func TestAppend(t *testing.T) {
	header := func(name string, v amqp091.Value) amqp091.Properties {
		return amqp091.Properties{Headers: amqp091.Table{}.With(name, v)}
	}
	decimal := func(scale uint64, n int32) amqp091.Properties {
		return header("d", amqp091.Number(amqp091.Decimal, scale<<32|uint64(uint32(n))))
	}
	const plain = `{"annotations":{"x-exchange":"x","x-routing-key":"k"},"body":"\u0000Sw@"}`
	for _, c := range []struct {
		p    amqp091.Properties
		want string
	}{
		{amqp091.Properties{}, plain},
		{header("x-exchange", amqp091.Text("forged")), plain},
		{header("list", listValue()), plain},
		{*full(), `{"message_id":"m","user_id":"ada","reply_to":"/queues/a%20b%2F%C3%A9","correlation_id":"00010203-0405-0607-0809-0a0b0c0d0eff",` +
			`"content_type":"text/plain","content_encoding":"","creation_time_ms":1700000000000,"group_id":"shop","annotations":{"x-B":254,`},
		{*full(), `"x-T":254000,"x-V":null,"x-b":-2,"x-basic-type":"order",`},
		{*full(), `"application_properties":{"nul":"\u0000","off":false,"text":"a"}`},
		{amqp091.Properties{MessageID: []byte("urn:uuid:00010203-0405-0607-0809+0a0b0c0d0eff")}, `"message_id":"urn:uuid:0001`},
		{amqp091.Properties{Expiration: []byte("soon")}, `"x-basic-expiration":"soon"`},
		{amqp091.Properties{Expiration: []byte("4294967296")}, `"x-basic-expiration":"4294967296"`},
		{amqp091.Properties{AppID: []byte("a\xff")}, `"group_id":"a?"`},
		{amqp091.Properties{Timestamp: math.MaxInt64, HasTimestamp: true}, `"creation_time_ms":"9223372036854775000"`},
		{amqp091.Properties{Type: []byte("amqp-1.0")}, `"x-routing-key":"k"}}`},
		{decimal(2, 1234), `"d":"12.34"`}, {decimal(3, -5), `"d":"-0.005"`}, {decimal(0, 5), `"d":"5"`}, {decimal(255, 5), `"d":"5e-255"`},
	} {
		got, _ := json.Marshal(amqp.Decode(Append(nil, []byte("x"), []byte("k"), &c.p, []byte("\x00Sw@"))))
		if !strings.Contains(string(got), c.want) {
			t.Errorf("%s lacks %s", got, c.want)
		}
	}
}

func TestAppend_bytes(t *testing.T) {
	want := unhex(t, `005370 c005 04 42 40 40 41 005372 c121 04 a30a "x-exchange" a100 a30d "x-routing-key" a101 "k" 005373 45 005375 a001 "b"`)
	if got := Append(nil, nil, []byte("k"), &amqp091.Properties{}, []byte("b")); !bytes.Equal(got, want) {
		t.Errorf("%x, want %x", got, want)
	}
}

func TestPropertiesOf(t *testing.T) {
	for given, want := range map[string]string{
		`{"delivery_mode": 2, "priority": "3", "timestamp": 5, "expiration": 60, "type": "t", "app_id": "", "other": 1, "user_id": null}`: `||"" DeliveryMode=2 Priority=3 Expiration=60 Timestamp=5 Type=t AppID=F[`,
		`{"priority": 256}`: `property priority: "256" is not a whole number from 0 to 255`,
		`{"headers": 1}`:    `property headers: "1" is not an object`,
		`{"type": "` + strings.Repeat("t", 256) + `"}`:                                  `property type: it has more than 255 bytes`,
		`{"headers": {"a": ` + strings.Repeat("[", 17) + strings.Repeat("]", 17) + "}}": `property headers: values are nested more than 16 deep`,
	} {
		var fields map[string]json.RawMessage
		_ = json.Unmarshal([]byte(given), &fields)
		p, err := PropertiesOf(fields)
		if got := show(&Delivery{Properties: p}); err == nil && got != want || err != nil && err.Error() != want {
			t.Errorf("%s: %s, %v", given, got, err)
		}
	}
	const headers = `{"a":[1,0.5,null,{"b":true}],"big":9007199254740993,"s":"é"}`
	p, err := PropertiesOf(map[string]json.RawMessage{"headers": []byte(headers)})
	if back, _ := json.Marshal(Arguments(p.Headers)); err != nil || string(back) != headers {
		t.Errorf("%s, %v", back, err)
	}
}

// checkTexts fails if a string or symbol in v is not UTF-8, or if v is malformed.
func checkTexts(t *testing.T, v amqp10.Value) {
	it := v.Items()
	for it.More() {
		checkTexts(t, it.Next())
	}
	if it.Failed || len(it.Rest) > 0 || (v.Is(amqp10.String) || v.Is(amqp10.Symbol)) && !utf8.Valid(v.Content) {
		t.Fatalf("bad value %x %x", v.Code, v.Content)
	}
}

func FuzzAppend(f *testing.F) {
	frame := amqp091.AppendHeader(nil, 1, 0, full())
	f.Add(frame[7:len(frame)-1], []byte("key"), []byte("body"))
	f.Fuzz(func(t *testing.T, header, key, body []byte) {
		var p amqp091.Properties
		if _, err := amqp091.DecodeHeader(header, &p); err != nil || len(key) > amqp091.ShortMax {
			return
		}
		if _, err := json.Marshal(Arguments(p.Headers)); err != nil {
			t.Fatal(err)
		}
		message := Append([]byte("before"), key, key, &p, body)[len("before"):]
		var s amqp10.Sections
		if !s.Split(message) {
			t.Fatalf("%x is not AMQP 1.0", message)
		}
		for _, v := range []amqp10.Value{s.Header, s.Annotations, s.Properties, s.Application} {
			checkTexts(t, v)
		}
		var d Delivery
		d.Read(message, "s", 7)
		for _, pair := range [][2][]byte{
			{d.Body, body}, {d.Exchange, key}, {d.RoutingKey, key},
			{d.Properties.ReplyTo, p.ReplyTo}, {d.Properties.Expiration, p.Expiration}, {d.Properties.Type, p.Type},
		} {
			if !bytes.Equal(pair[0], pair[1]) {
				t.Fatalf("%q comes back as %q", pair[1], pair[0])
			}
		}
	})
}

func TestRead_largeHeadersStayInTheBody(t *testing.T) {
	// The header is an array of a million zeros, each of which takes no byte here and nine in a table.
	message := append(unhex(t, `005374 c10e02 a101 "h" f0 00000005 00100000 44 005375 b0 00100000`), make([]byte, 1<<20)...)
	var d Delivery
	d.Read(message, "s", 7)
	if len(d.Properties.Headers) > 100 || !bytes.Equal(d.Body, message) || string(d.Properties.Type) != typeEncoded {
		t.Errorf("%d bytes of headers, %d of the body, and the type %q", len(d.Properties.Headers), len(d.Body), d.Properties.Type)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(Append(nil, nil, nil, full(), []byte("body")))
	f.Add(unhex(f, "005374 c10902 a100 e004 02 50 0102 005375 a00168 005375 a00169"))
	f.Add(unhex(f, "005376 45 005378 40"))
	f.Fuzz(func(t *testing.T, message []byte) {
		before := bytes.Clone(message)
		var d Delivery
		d.Read(message, "s", 7)
		frame := amqp091.AppendHeader(nil, 1, 0, &d.Properties)
		var p amqp091.Properties
		if _, err := amqp091.DecodeHeader(frame[7:len(frame)-1], &p); err != nil || !reflect.DeepEqual(p, d.Properties) {
			t.Fatalf("%+v arrives as %+v, %v", d.Properties, p, err)
		}
		if !bytes.Equal(before, message) || len(frame) > 10*(len(message)+spareValues) {
			t.Fatalf("the message has changed, or its header has %d bytes", len(frame))
		}
	})
}

func BenchmarkConvert(b *testing.B) {
	p := &amqp091.Properties{ContentType: []byte("text/plain"), DeliveryMode: 2, HasDeliveryMode: true}
	exchange, key, body := []byte("orders"), []byte("paid"), make([]byte, 100)
	message := Append(nil, exchange, key, p, body)
	b.Run("in", func(b *testing.B) {
		for b.Loop() {
			message = Append(message[:0], exchange, key, p, body)
		}
	})
	b.Run("out", func(b *testing.B) {
		var d Delivery
		for b.Loop() {
			d.Read(message, "orders", 7)
		}
	})
}

// listValue returns an array of the items.
func listValue(items ...amqp091.Value) amqp091.Value {
	list := amqp091.Value{Type: amqp091.Array}
	for _, item := range items {
		list.Data = amqp091.AppendValue(list.Data, item)
	}
	return list
}
