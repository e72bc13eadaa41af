package messages

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"testing"

	"github.com/millrace/millrace/wire/amqp"
)

// Other clients check the types of the standard properties, which JSON does not show.
func TestEncode_StandardTypes(t *testing.T) {
	got, err := (&publishOptions{json: true}).encode(nil, "", []byte(`{"annotations":{"x-a":"b"},"message_id":7,"user_id":"u",
		"content_type":"a/b","creation_time_ms":5,"group_sequence":2,"body":""}`))
	p := amqp.Properties{MessageID: uint64(7), UserID: []byte("u"), ContentType: amqp.Symbol("a/b"), CreationTime: amqp.Timestamp(5), GroupSequence: uint32(2)}
	want := amqp.AppendSection(nil, amqp.SectionAnnotations, amqp.Map{amqp.Symbol("x-a"), "b"})
	want = amqp.AppendData(amqp.AppendSection(want, amqp.SectionProperties, p.List()), nil)
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %x, %v\nwant %x", got, err, want)
	}
}

// RabbitMQ's JavaScript client crashes on a long, so only numbers that need one get one.
func TestEncode_integers(t *testing.T) {
	for number, want := range map[string]string{
		"200": "71000000c8", "-2147483648": "7180000000", "2147483648": "810000000080000000",
	} {
		got, err := (&publishOptions{json: true}).encode(nil, "", []byte(`{"application_properties":{"n":`+number+`}}`))
		if err != nil || !bytes.Contains(hex.AppendEncode(nil, got), []byte("a1016e"+want)) {
			t.Errorf("%s: got %x, %v", number, got, err)
		}
	}
}

// FuzzEncode checks that publish accepts whatever consume prints, and that no line makes it panic.
func FuzzEncode(f *testing.F) {
	f.Add([]byte(`{"to":[1],"application_properties":{"a":{"base64":"/w=="}},"body_value":[1.5,null]}`))
	f.Fuzz(func(t *testing.T, input []byte) {
		o := &publishOptions{json: true}
		_, _, _ = fieldOf(input, "a.b")
		_, _ = (&publishOptions{json: true, raw: true}).encode(nil, "", input)
		message, err := o.encode(nil, "", input)
		if err != nil {
			message = input
		}
		printed, _ := json.Marshal(record{Message: amqp.Decode(message)})
		if _, err := o.encode(nil, "", printed); err != nil {
			t.Errorf("%s: %v", printed, err)
		}
	})
}
