package amqp

import "github.com/millrace/millrace/wire/internal/amqp10"

// The codes of the sections that AppendSection takes, in the order in which a message has them.
const (
	SectionAnnotations           = amqp10.SectionAnnotations
	SectionProperties            = amqp10.SectionProperties
	SectionApplicationProperties = amqp10.SectionApplicationProperties
)

// Body returns a message's data sections, joined if there are several, or its text or binary
// value. ok is false for any other input. The body may share message's memory.
func Body(message []byte) (body []byte, ok bool) {
	for len(message) > 0 {
		section, value, ok := amqp10.SplitDescriptor(message)
		if !ok {
			return nil, false
		}
		var part []byte
		if part, message, ok = amqp10.SplitContent(value[0], value[1:]); !ok {
			return nil, false
		}
		switch code := value[0] &^ amqp10.Wide; {
		case section != amqp10.SectionData && section != amqp10.SectionValue:
		case code != amqp10.Binary && code != amqp10.String, section == amqp10.SectionValue && body != nil:
			return nil, false
		case body == nil:
			body = part
		default:
			body = append(body, part...)
		}
	}
	return body, body != nil
}

// DecodeProperties returns a message's standard and application properties for a program. Unlike
// Decode, it keeps all numbers as numbers, binary values as []byte and times as Timestamp. Both
// results are empty if they can't be read. They may share message's memory.
func DecodeProperties(message []byte) (standard Properties, application map[string]any) {
	d := decoder{exact: true}
	for len(message) > 0 && !d.failed {
		section, encoded, ok := amqp10.SplitDescriptor(message)
		if !ok || section > SectionApplicationProperties { // the body follows the properties
			break
		}
		var value any
		value, message = d.value(encoded, 0)
		switch section {
		case SectionProperties:
			var m Message
			d.require(m.set(section, value))
			standard = m.Properties
		case SectionApplicationProperties:
			application, _ = value.(map[string]any)
		}
	}
	if d.failed {
		return Properties{}, nil
	}
	return standard, application
}
