package client

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/wire/amqp"
)

// ErrProperty means that a message has a property that AMQP 1.0 can't carry.
var ErrProperty = errors.New("bad property")

// Message is what a Client publishes and consumes. It travels as AMQP 1.0, which RabbitMQ's
// clients read and write. All fields are optional. A handler may keep a message.
type Message struct {
	// Body is the payload. It equals Raw if a consumed message is not AMQP 1.0, or if its body
	// is neither bytes nor text.
	Body []byte
	// Properties are the application's own. A value is nil, a bool, a number, a string, a []byte or
	// a time.Time. Integers arrive as int64, floats as float64, and times in whole milliseconds.
	// Unsigned integers of other clients arrive as uint64.
	Properties map[string]any

	// These are standard properties. An ID that another client sent as a number or a UUID arrives as text.
	ID, CorrelationID            string
	Subject, ReplyTo             string
	ContentType, ContentEncoding string
	Created                      time.Time

	// RoutingKey picks the partition of a super stream. It is stored only with Options.StoreKeys.
	// It is empty in a consumed message; see StoredKey.
	RoutingKey string
	// FilterValue lets consumers skip chunks; see BatchOptions.FilterValues. They don't receive it.
	FilterValue string
	// PublishingID makes publishing idempotent across restarts of the program. It needs Options.Reference. Take it from
	// the message's source, such as a row number from 1. A message counts as confirmed, and is not stored, if
	// an earlier run has stored this id or a higher one.
	//
	// A Client's ids must rise within each stream, and all its messages there need one. Once one of them has
	// failed, it refuses the later ones, because they would make the failed one a duplicate. Open a new Client
	// then, and go on after Client.LastPublishingID. Options.StableIDs makes that unnecessary.
	PublishingID uint64

	// Consume sets the remaining fields, and publishing ignores them.
	Stream    string // the partition, for a super stream
	Offset    uint64 // rises within Stream, but may skip numbers
	Timestamp time.Time
	Raw       []byte // the message as it is stored
}

// encode appends the message's properties and body, as AMQP 1.0, to the sections that precede them.
func (m *Message) encode(sections []byte) ([]byte, error) {
	var standard amqp.Properties
	for _, field := range m.texts(&standard) {
		switch text := *field.ours; {
		case text == "":
		case !utf8.ValidString(text):
			return nil, fmt.Errorf("%w: %q is not UTF-8", ErrProperty, text)
		case field.symbol:
			*field.theirs = amqp.Symbol(text)
		default:
			*field.theirs = text
		}
	}
	if !m.Created.IsZero() {
		standard.CreationTime = amqp.Timestamp(m.Created.UnixMilli())
	}
	if standard != (amqp.Properties{}) {
		sections = amqp.AppendSection(sections, amqp.SectionProperties, standard.List())
	}
	if len(m.Properties) > propertiesMax {
		return nil, fmt.Errorf("%w: %d properties, at most %d", ErrProperty, len(m.Properties), propertiesMax)
	}
	if len(m.Properties) > 0 {
		pairs := make(amqp.Map, 0, 2*len(m.Properties))
		for _, key := range slices.Sorted(maps.Keys(m.Properties)) {
			value, ok := toAMQP(m.Properties[key])
			if !ok || !utf8.ValidString(key) {
				return nil, fmt.Errorf("%w %q of type %T: use a bool, an int64, a float, UTF-8 text, a []byte or a time.Time", ErrProperty, key, m.Properties[key])
			}
			pairs = append(pairs, key, value)
		}
		sections = amqp.AppendSection(sections, amqp.SectionApplicationProperties, pairs)
	}
	return amqp.AppendData(slices.Grow(sections, dataOverhead+len(m.Body)), m.Body), nil
}

const (
	// propertiesMax keeps a message well within the values that package amqp decodes.
	propertiesMax = amqp.ValuesMax / 4
	// dataOverhead is the longest header of a data section.
	dataOverhead = 8
)

// textField ties a field of Message to a standard property.
type textField struct {
	ours   *string
	theirs *any
	symbol bool
}

func (m *Message) texts(p *amqp.Properties) [6]textField {
	return [...]textField{
		{&m.ID, &p.MessageID, false}, {&m.CorrelationID, &p.CorrelationID, false},
		{&m.Subject, &p.Subject, false}, {&m.ReplyTo, &p.ReplyTo, false},
		{&m.ContentType, &p.ContentType, true}, {&m.ContentEncoding, &p.ContentEncoding, true},
	}
}

// toAMQP converts a property's value to a type that package amqp encodes.
func toAMQP(value any) (converted any, ok bool) {
	switch v := value.(type) {
	case nil, []byte:
		return v, true
	case time.Time:
		return amqp.Timestamp(v.UnixMilli()), true
	}
	switch v := reflect.ValueOf(value); {
	case v.CanInt():
		return v.Int(), true
	case v.CanUint():
		return int64(v.Uint()), v.Uint() <= math.MaxInt64
	case v.CanFloat():
		return v.Float(), true
	case v.Kind() == reflect.Bool:
		return v.Bool(), true
	case v.Kind() == reflect.String:
		return v.String(), utf8.ValidString(v.String())
	}
	return nil, false
}

// messageOf decodes a record into memory of its own. It never fails, so no message can block a consumer.
func messageOf(stream string, r Record) Message {
	raw := bytes.Clone(r.Message)
	m := Message{Stream: stream, Offset: uint64(r.Offset), Timestamp: time.UnixMilli(int64(r.Timestamp)), Raw: raw, Body: raw}
	if body, ok := amqp.Body(raw); ok {
		m.Body = body
	}
	standard, own := amqp.DecodeProperties(raw)
	for _, field := range m.texts(&standard) {
		switch v := (*field.theirs).(type) {
		case string:
			*field.ours = v
		case []byte:
			*field.ours = string(v)
		case int64, uint64:
			*field.ours = fmt.Sprint(v)
		}
	}
	if ms, ok := standard.CreationTime.(amqp.Timestamp); ok {
		m.Created = time.UnixMilli(int64(ms))
	}
	for key, value := range own {
		if ms, ok := value.(amqp.Timestamp); ok {
			own[key] = time.UnixMilli(int64(ms))
		}
	}
	m.Properties = own
	return m
}
