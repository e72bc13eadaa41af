package goclient

import (
	"encoding/hex"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
)

var published = map[string]amqp091.Publishing{
	"bare":      {},
	"transient": {DeliveryMode: 1, Body: []byte("body")},
	"properties": {
		ContentType: "text/plain", ContentEncoding: "gzip", DeliveryMode: 2, Priority: 7, CorrelationId: "c", ReplyTo: "a b/é~_.-+",
		Expiration: "60000", MessageId: "m", Timestamp: time.Unix(1700000000, 0), Type: "order", UserId: "guest", AppId: "shop",
	},
	"uuids":        {MessageId: "urn:uuid:00010203-0405-0607-0809-0a0b0c0d0eff", CorrelationId: "urn:uuid:none"},
	"headers":      {Headers: everyValue("")},
	"annotations":  {Headers: everyValue("x-")},
	"encoded body": {Type: "amqp-1.0", Body: []byte("\x00\x53\x77\xa1\x01v")},
	"large":        {Body: []byte(strings.Repeat("large", 100_000))},
}

func everyValue(prefix string) amqp091.Table {
	table := amqp091.Table{}
	for name, value := range map[string]any{
		"none": nil, "bool": true, "int8": int8(-1), "uint8": uint8(255), "int16": int16(-2), "int32": int32(-3), "int64": int64(-4),
		"float32": float32(0.5), "float64": 0.25, "time": time.Unix(1700000001, 0), "bytes": []byte{0, 255},
		"text": "é", "long text": strings.Repeat("é", 200), "not text": "\xff", "nul": "a\x00",
		"array": []any{int32(1), "two", []any{}}, "table": amqp091.Table{"key": amqp091.Table{"inner": true}},
	} {
		table[prefix+name] = value
	}
	return table
}

// stored are messages of stream clients, in hexadecimal. A word in quotes is text.
var stored = map[string]string{
	"only data":     `005375 a001 "b"`,
	"data sections": `005375 a001 "a" 005375 a001 "b"`,
	"value":         `005377 a101 "v"`,
	"sequence":      `005376 c00201 41`,
	"header":        `005370 c006 03 41 5004 5209 005375 a000`,
	"empty header":  `005370 45 005375 a000`,
	"older data":    `005372 c145 06 a315 "x-basic-delivery-mode" 5002 a310 "x-basic-priority" 5001 a312 "x-basic-expiration" a101 "5" 005375 a000`,
	"route":         `005372 c122 04 a30a "x-exchange" a101 "x" a30d "x-routing-key" a101 "k" 005375 a000`,
	"ids":           `005373 c01806 5307 40404040 98000102030405060708090a0b0c0d0eff 005375 a000`,
	"binary id":     `005373 c00401 a001 "b" 005375 a000`,
	"long id":       `005373 d0 00000109 00000001 b100000100 "` + strings.Repeat("i", 256) + `" 005375 a000`,
	"properties":    `005373 c0230b 40 a001 "u" a101 "t" a101 "s" a102 "/e" 40 a301 "c" a301 "e" 40 830000018bcfe56be7 a101 "g" 005375 a000`,
	"numbers":       `005374 c115 08 a101 "a" 5301 a101 "b" 54ff a101 "c" 55fe a101 "d" 50ff 005375 a000`,
	"texts":         `005374 c10d 04 a101 "s" a301 "a" a101 "b" a001 "b" 005375 a000`,
	"annotations":   `005372 c10d 02 a303 "x-l" c005 02 41 a301 "s" 005375 a000`,
}

// differences lists where Millrace differs on purpose, as "field: RabbitMQ's | Millrace's".
// RabbitMQ writes small integers in one byte, and the Go stream client then loses their sign.
var differences = []string{
	"in annotations: stream.1.x-int32: int32 253 | int32 -3",
	"in annotations: stream.1.x-int64: int64 252 | int64 -4",
	"in headers: stream.3.int32: int32 253 | int32 -3",
	"in headers: stream.3.int64: int64 252 | int64 -4",
}

// A side is one broker, reached over both protocols.
type side struct {
	t       *testing.T
	channel *amqp091.Channel
	stream  *client.Conn
}

func newSide(t *testing.T, amqpAddress, streamAddress string) side {
	conn := must(amqp091.Dial("amqp://guest:guest@" + amqpAddress))
	s := side{t, must(conn.Channel()), must(client.Dial(t.Context(), client.Config{Addrs: []string{streamAddress}}))}
	t.Cleanup(func() {
		_ = conn.Close()
		_ = s.stream.Close()
	})
	must(0, s.channel.Qos(1, 0, false))
	return s
}

func (s side) declare(name string) {
	must(s.channel.QueueDeclare(name, true, false, false, false, amqp091.Table{"x-queue-type": "stream"}))
}

// in publishes over AMQP, and adds what both kinds of consumer get to fields.
func (s side) in(name string, p amqp091.Publishing, fields map[string]string) {
	s.declare(name)
	must(0, s.channel.Publish("", name, false, false, p))
	messages := make(chan []byte, 1)
	must(s.stream.Subscribe(s.t.Context(), client.ConsumerConfig{Stream: name, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Deliver: func(d *client.Delivery) {
		for record := range d.Records() {
			messages <- slices.Clone(record.Message)
		}
	}}))
	var m amqp.Message
	must(0, m.UnmarshalBinary(await(s.t, messages, name)))
	flatten(fields, name+": stream", []any{m.Header, m.Annotations, m.Properties, m.ApplicationProperties, m.Data, m.Value})
	s.consume(name, fields)
}

// out publishes over the stream protocol, and adds what an AMQP consumer gets to fields.
func (s side) out(name, encoded string, fields map[string]string) {
	s.declare(name)
	var message []byte
	for word := range strings.FieldsSeq(encoded) {
		if word[0] == '"' {
			message = append(message, strings.Trim(word, `"`)...)
		} else {
			message = must(hex.AppendDecode(message, []byte(word)))
		}
	}
	publisher := must(s.stream.DeclarePublisher(s.t.Context(), client.PublisherConfig{Stream: name}))
	must(publisher.Publish(message))
	must(0, publisher.Drain(s.t.Context()))
	s.consume(name, fields)
}

func (s side) consume(name string, fields map[string]string) {
	d := await(s.t, must(s.channel.Consume(name, name, false, false, false, false, amqp091.Table{"x-stream-offset": "first"})), name)
	if d.Acknowledger == nil {
		fields[name] = "the consumer is closed"
		return
	}
	d.Acknowledger = nil
	flatten(fields, name+": AMQP", d)
}

// flatten records each value that is set, with its type, under its path.
func flatten(fields map[string]string, path string, value any) {
	switch v := reflect.Indirect(reflect.ValueOf(value)); {
	case !v.IsValid():
	case v.Kind() == reflect.Struct && v.Type() != reflect.TypeFor[time.Time]():
		for field, inner := range v.Fields() {
			if field.IsExported() && !inner.IsZero() {
				flatten(fields, path+"."+field.Name, inner.Interface())
			}
		}
	case v.Kind() == reflect.Map:
		for key, inner := range v.Seq2() {
			fields[fmt.Sprint(path, ".", key)] = "set"
			flatten(fields, fmt.Sprint(path, ".", key), inner.Interface())
		}
	case v.Kind() == reflect.Slice && v.Type() != reflect.TypeFor[[]byte]():
		for i := range v.Len() {
			flatten(fields, fmt.Sprint(path, ".", i), v.Index(i).Interface())
		}
	default:
		fields[path] = fmt.Sprintf("%T %v", value, value)
	}
}

// convertAll connects anew for each message, because one may close the connection.
func convertAll(t *testing.T, amqpAddress, streamAddress string) map[string]string {
	fields := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(published)) {
		newSide(t, amqpAddress, streamAddress).in("in "+name, published[name], fields)
	}
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		newSide(t, amqpAddress, streamAddress).out("out "+name, stored[name], fields)
	}
	return fields
}

// Both brokers convert the same messages, and official clients decode the results.
func TestRabbitMQ_convertsMessagesAlike(t *testing.T) {
	streamAddress := "127.0.0.1:" + freePort()
	r, n := startRabbit(t, "stream.listeners.tcp.1 = "+streamAddress), harness.Start(t, "--amqp-addr", "localhost:0")
	theirs, ours := convertAll(t, r.amqp, streamAddress), convertAll(t, n.AMQP, n.Stream)
	all := maps.Clone(theirs)
	maps.Copy(all, ours)
	var found []string
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if theirs[path] != ours[path] {
			found = append(found, fmt.Sprintf("%s: %.40s | %.40s", path, theirs[path], ours[path]))
		}
	}
	t.Logf("FIGURE conversion: %d of %d fields of %d messages are as on RabbitMQ", len(all)-len(found), len(all), len(published)+len(stored))
	if !slices.Equal(found, differences) {
		t.Errorf("the differences are:\n%s", strings.Join(found, "\n"))
	}
}
