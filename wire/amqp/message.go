package amqp

import (
	"unicode/utf8"

	"github.com/millrace/millrace/wire/internal/amqp10"
)

// Message is a message prepared for JSON. Encoding it never fails, and no byte of a body is lost.
//
// Text and binary values appear as strings if they are UTF-8, and as Bytes otherwise. Times are
// Unix milliseconds. Numbers that a JSON reader would round or reject appear as strings.
type Message struct {
	Properties
	Annotations           map[string]any `json:"annotations,omitempty"`
	ApplicationProperties map[string]any `json:"application_properties,omitempty"`
	// At most one of the following is set.
	Text   *string `json:"body,omitempty"`        // a body that is UTF-8
	Binary []byte  `json:"body_base64,omitempty"` // any other bytes
	Value  any     `json:"body_value,omitempty"`  // a number, list or map
}

// Properties are the standard properties. A missing one is nil.
type Properties struct {
	MessageID       any `json:"message_id,omitempty"`
	UserID          any `json:"user_id,omitempty"`
	To              any `json:"to,omitempty"`
	Subject         any `json:"subject,omitempty"`
	ReplyTo         any `json:"reply_to,omitempty"`
	CorrelationID   any `json:"correlation_id,omitempty"`
	ContentType     any `json:"content_type,omitempty"`
	ContentEncoding any `json:"content_encoding,omitempty"`
	ExpiryTime      any `json:"expiry_time_ms,omitempty"`
	CreationTime    any `json:"creation_time_ms,omitempty"`
	GroupID         any `json:"group_id,omitempty"`
	GroupSequence   any `json:"group_sequence,omitempty"`
	ReplyToGroupID  any `json:"reply_to_group_id,omitempty"`
}

// fields returns the properties in their order on the wire.
func (p *Properties) fields() []*any {
	return []*any{&p.MessageID, &p.UserID, &p.To, &p.Subject, &p.ReplyTo, &p.CorrelationID, &p.ContentType,
		&p.ContentEncoding, &p.ExpiryTime, &p.CreationTime, &p.GroupID, &p.GroupSequence, &p.ReplyToGroupID}
}

// Bytes is a value that is not text.
type Bytes struct {
	Base64 []byte `json:"base64"`
}

// Raw returns a message that has only a body. It may share body's memory.
func Raw(body []byte) Message {
	if !utf8.Valid(body) {
		return Message{Binary: body}
	}
	return Message{Text: new(string(body))}
}

// Decode reads a message. It returns Raw(message) if that is not AMQP 1.0, or if it exceeds
// DepthMax or ValuesMax. The result may share message's memory.
func Decode(message []byte) Message {
	var m Message
	body, plain := Body(message)
	if plain {
		m = Raw(body)
	}
	d := decoder{failed: len(message) == 0}
	for rest := message; len(rest) > 0 && !d.failed; {
		section, encoded, ok := amqp10.SplitDescriptor(rest)
		if ok && plain && (section == amqp10.SectionData || section == amqp10.SectionValue) {
			_, rest, _ = amqp10.SplitContent(encoded[0], encoded[1:]) // Body has read it
			continue
		}
		var value any
		value, rest = d.value(encoded, 0)
		d.require(ok && !(plain && section == amqp10.SectionSequence) && m.set(section, value))
	}
	if d.failed {
		return Raw(message)
	}
	return m
}

// set stores a section's value, and reports whether the value fits the section.
func (m *Message) set(section byte, value any) bool {
	list, isList := value.([]any)
	pairs, isMap := value.(map[string]any)
	switch section {
	case SectionAnnotations:
		m.Annotations = pairs
		return isMap || value == nil
	case SectionApplicationProperties:
		m.ApplicationProperties = pairs
		return isMap || value == nil
	case SectionProperties:
		fields := m.fields()
		for i := range min(len(list), len(fields)) {
			*fields[i] = list[i]
		}
		return isList || value == nil
	case amqp10.SectionSequence:
		earlier, continues := m.Value.([]any)
		fits := isList && (continues || m.Value == nil)
		m.Value = append(earlier, list...)
		return fits
	case amqp10.SectionValue:
		first := m.Value == nil
		m.Value = value
		return first
	case amqp10.SectionData: // Body has rejected it
		return value == nil
	}
	return true
}
