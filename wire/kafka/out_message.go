package kafka

import (
	"encoding/binary"
	"unicode/utf8"

	"github.com/millrace/millrace/wire/internal/amqp10"
)

// stored is a stream's message, split into what a record needs. It points into the message.
type stored struct {
	amqp10.Sections
	millis    int64
	key       []byte
	null      bool   // x-kafka-null is true
	headers   []byte // x-kafka-headers, not yet checked
	annotated bool   // some annotations become headers
	plain     bool   // Data is the value, and there are no headers
}

func (m *stored) read(message []byte) {
	if m.readUsual(message) {
		return
	}
	*m = stored{millis: noTime} // readUsual may have set some fields before it gave up
	if !m.Split(message) {
		m.Sections = amqp10.Sections{Data: message}
		return
	}
	m.readAnnotations()
	m.readTime()
}

// readUsual is the short path for what AppendEntries and the Go client mostly write: perhaps a short
// key, a time and application properties, and then one data section. It does not call hasPrefix,
// because the compiler compares with a constant much faster.
func (m *stored) readUsual(b []byte) bool {
	// 00 53 72 | c1 size 02 | keyName | a0 or a1, length | key
	const keyAt = 6 + len(keyName) + 2
	if len(b) > keyAt && string(b[:4]) == "\x00\x53\x72\xc1" && string(b[5:keyAt-2]) == "\x02"+keyName {
		end := keyAt + int(b[keyAt-1])
		isText := b[keyAt-2] == amqp10.String || b[keyAt-2] == amqp10.Binary
		if !isText || end != 5+int(b[4]) || end > len(b) {
			return false
		}
		m.key = b[keyAt:end]
		b = b[end:]
	}
	m.millis = noTime
	if len(b) > timeBytes && string(b[:len(timeHead)]) == timeHead {
		m.millis = int64(binary.BigEndian.Uint64(b[len(timeHead):]))
		b = b[timeBytes:]
	}
	m.plain = len(b) < 3 || string(b[:3]) != "\x00\x53\x74"
	if !m.plain {
		var ok bool
		if m.Application, b, ok = amqp10.SplitValue(b[3:]); !ok || !m.Application.Is(amqp10.Map) {
			return false
		}
	}
	// dataHead | a0, length u8 or b0, length u32 | data
	const short, wide = len(dataHead) + 2, len(dataHead) + 5
	switch {
	case len(b) >= short && string(b[:4]) == dataHead+"\xa0":
		m.Data = b[short:]
		return len(m.Data) == int(b[4])
	case len(b) >= wide && string(b[:4]) == dataHead+"\xb0":
		m.Data = b[wide:]
		return uint64(len(m.Data)) == uint64(binary.BigEndian.Uint32(b[4:]))
	}
	return false
}

func (m *stored) readAnnotations() {
	m.key = amqp10.Key(m.Annotations)
	for pairs := m.Annotations.Items(); pairs.More(); {
		switch name, value := pairs.Next().Text(), pairs.Next(); string(name) {
		case NullAnnotation:
			m.null, _ = value.Boolean()
		case headersAnnotation:
			m.headers = value.Text()
		default:
			m.annotated = m.annotated || isHeader(name)
		}
	}
}

// isHeader reports whether an annotation becomes a header. A stored x-stream-offset is the earlier
// offset of a message that an AMQP consumer has published again, so it would only mislead.
func isHeader(annotation []byte) bool {
	switch string(annotation) {
	case amqp10.KeyAnnotation, amqp10.ExchangeAnnotation, NullAnnotation, headersAnnotation, "x-stream-offset":
		return false
	}
	return hasPrefix(annotation, "x-") && !hasPrefix(annotation, "x-basic-")
}

func (m *stored) readTime() {
	const creationTimeIndex = 9
	fields := m.Properties.Items()
	for i := 0; i < creationTimeIndex && fields.More(); i++ {
		fields.Next()
	}
	if created := fields.Next(); created.Code == amqp10.Timestamp {
		m.millis = amqp10.Signed(created.Content)
	}
}

func (m *stored) appendValue(dst []byte) []byte {
	if m.EncodedBody != nil {
		return appendEncodedBody(dst, m.EncodedBody)
	}
	from := len(dst)
	dst = appendNumber(dst, len(m.Data))
	to := len(dst)
	dst = m.AppendData(dst)
	switch size := len(dst) - to; {
	case m.null && size == 0: // a forwarder may have copied the annotation, but added a body
		return appendBytes(dst[:from], nil)
	case size > len(m.Data):
		return replaceNumber(dst, from, to, size)
	}
	return dst
}

// appendEncodedBody appends the value for a body of value or sequence sections.
func appendEncodedBody(dst, body []byte) []byte {
	section, encoded, _ := amqp10.SplitDescriptor(body) // Split has checked them
	v, rest, _ := amqp10.SplitValue(encoded)
	next, _, more := amqp10.SplitDescriptor(rest)
	single := !more || next == amqp10.SectionFooter
	if section == amqp10.SectionValue && single {
		if v.Code == amqp10.Null {
			return appendNumber(dst, 0)
		}
		if longer, ok := appendAsText(dst, v); ok {
			return longer
		}
	}
	return appendBytes(dst, body)
}

// appendHeaders stops reading a malformed map at the fault, so that the rest of the record still arrives.
func (m *stored) appendHeaders(dst []byte) []byte {
	countAt := len(dst)
	list := headerList{buf: append(dst, noHeaders...)}
	if m.annotated {
		for pairs := m.Annotations.Items(); pairs.More(); {
			if name, value := pairs.Next().Text(), pairs.Next(); isHeader(name) {
				list.add(name, value)
			}
		}
	}
	switch {
	case m.headers != nil && agree(m.headers, m.Application):
		count, size := binary.Varint(m.headers)
		list.count += int(count)
		list.buf = append(list.buf, m.headers[size:]...)
	case m.Application.Content != nil:
		for pairs := m.Application.Items(); pairs.More(); {
			list.add(pairs.Next().Text(), pairs.Next())
		}
	}
	if list.count == 0 {
		return list.buf
	}
	return replaceNumber(list.buf, countAt, countAt+len(noHeaders), list.count)
}

// A headerList counts the headers that it appends to buf.
type headerList struct {
	buf   []byte
	count int
}

// add skips a header whose name or value has no text.
func (l *headerList) add(name []byte, value amqp10.Value) {
	if name == nil || !utf8.Valid(name) {
		return
	}
	longer, ok := appendAsText(appendBytes(l.buf, name), value)
	if !ok {
		l.buf = longer[:len(l.buf)] // if the name made it grow, the next name must not do so again
		return
	}
	l.buf = longer
	l.count++
}

func hasPrefix(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && string(b[:len(prefix)]) == prefix
}
