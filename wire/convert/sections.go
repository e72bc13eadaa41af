package convert

import "github.com/millrace/millrace/wire/internal/amqp10"

// sections are the parts of a stored message.
type sections struct {
	header, annotations, properties, application amqp10.Value
	data                                         []byte // the first data section's content
	moreData                                     []byte // all sections behind it
	encodedBody                                  []byte // all sections from the first one with a value or a sequence on
}

// split reports whether a message is a series of sections, each of the right type.
func (s *sections) split(message []byte) bool {
	for len(message) > 0 {
		section, encoded, ok := amqp10.SplitDescriptor(message)
		if !ok {
			return false
		}
		v, rest, ok := amqp10.SplitValue(encoded)
		isList := v.Is(amqp10.List) || v.Code == amqp10.EmptyList || v.Code == amqp10.Null
		isMap := v.Is(amqp10.Map) || v.Code == amqp10.Null
		switch section {
		case amqp10.SectionHeader:
			s.header = v
			ok = ok && isList
		case amqp10.SectionAnnotations:
			s.annotations = v
			ok = ok && isMap
		case amqp10.SectionProperties:
			s.properties = v
			ok = ok && isList
		case amqp10.SectionApplicationProperties:
			s.application = v
			ok = ok && isMap
		case amqp10.SectionData:
			if ok = ok && s.encodedBody == nil && (v.Is(amqp10.Binary) || v.Code == amqp10.Null); s.data == nil {
				s.data = v.Content
				s.moreData = rest
			}
		case amqp10.SectionSequence, amqp10.SectionValue:
			if ok = ok && s.data == nil; s.encodedBody == nil {
				s.encodedBody = message
			}
		}
		if !ok || section < amqp10.SectionData && s.encodedBody != nil {
			return false
		}
		message = rest
	}
	return true
}
