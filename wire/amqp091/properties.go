package amqp091

import "encoding/binary"

// Properties are the basic properties of a message. A nil slice is a missing property, and an empty
// one is present. The numbers are present if their Has field is true. All slices except Headers are
// short strings; an encoder truncates them at ShortMax.
type Properties struct {
	ContentType, ContentEncoding []byte
	Headers                      Table
	DeliveryMode, Priority       uint8
	CorrelationID, ReplyTo       []byte
	Expiration, MessageID        []byte
	Timestamp                    uint64 // seconds
	Type, UserID, AppID          []byte
	ClusterID                    []byte

	HasDeliveryMode, HasPriority, HasTimestamp bool
}

// The flags that precede the properties, from the highest bit down.
const (
	hasContentType = 1 << (15 - iota)
	hasContentEncoding
	hasHeaders
	hasDeliveryMode
	hasPriority
	hasCorrelationID
	hasReplyTo
	hasExpiration
	hasMessageID
	hasTimestamp
	hasType
	hasUserID
	hasAppID
	hasClusterID
)

// DecodeHeader reads the payload of a header frame into p, and returns the size of the body.
//
//	class u16 = 60 │ weight u16 │ body size u64 │ flags u16 │ the properties that are present
func DecodeHeader(payload []byte, p *Properties) (bodySize uint64, err error) {
	r := reader{rest: payload}
	class := r.number(2)
	r.number(2)
	bodySize = r.number(8)
	flags := r.number(2)
	*p = Properties{}
	short := func(flag uint64, field *[]byte) {
		if flags&flag != 0 {
			*field = r.short()
		}
	}
	short(hasContentType, &p.ContentType)
	short(hasContentEncoding, &p.ContentEncoding)
	if flags&hasHeaders != 0 {
		p.Headers = r.table()
	}
	p.HasDeliveryMode = flags&hasDeliveryMode != 0
	if p.HasDeliveryMode {
		p.DeliveryMode = uint8(r.number(1))
	}
	p.HasPriority = flags&hasPriority != 0
	if p.HasPriority {
		p.Priority = uint8(r.number(1))
	}
	short(hasCorrelationID, &p.CorrelationID)
	short(hasReplyTo, &p.ReplyTo)
	short(hasExpiration, &p.Expiration)
	short(hasMessageID, &p.MessageID)
	p.HasTimestamp = flags&hasTimestamp != 0
	if p.HasTimestamp {
		p.Timestamp = r.number(8)
	}
	short(hasType, &p.Type)
	short(hasUserID, &p.UserID)
	short(hasAppID, &p.AppID)
	short(hasClusterID, &p.ClusterID)
	if !r.done() || class != classBasic || flags&(hasClusterID-1) != 0 {
		return 0, ErrMalformed
	}
	return bodySize, nil
}

// AppendHeader appends the header frame of a message.
func AppendHeader(b []byte, channel uint16, bodySize uint64, p *Properties) []byte {
	b, start := beginFrame(b, FrameHeader, channel)
	b = binary.BigEndian.AppendUint64(append(b, 0, classBasic, 0, 0), bodySize)
	flagsAt := len(b)
	flags := uint16(0)
	b = append(b, 0, 0)
	short := func(flag uint16, field []byte) {
		if field != nil {
			b = AppendName(b, field)
			flags |= flag
		}
	}
	short(hasContentType, p.ContentType)
	short(hasContentEncoding, p.ContentEncoding)
	if p.Headers != nil {
		b = appendLong(b, p.Headers)
		flags |= hasHeaders
	}
	if p.HasDeliveryMode {
		b = append(b, p.DeliveryMode)
		flags |= hasDeliveryMode
	}
	if p.HasPriority {
		b = append(b, p.Priority)
		flags |= hasPriority
	}
	short(hasCorrelationID, p.CorrelationID)
	short(hasReplyTo, p.ReplyTo)
	short(hasExpiration, p.Expiration)
	short(hasMessageID, p.MessageID)
	if p.HasTimestamp {
		b = binary.BigEndian.AppendUint64(b, p.Timestamp)
		flags |= hasTimestamp
	}
	short(hasType, p.Type)
	short(hasUserID, p.UserID)
	short(hasAppID, p.AppID)
	short(hasClusterID, p.ClusterID)
	binary.BigEndian.PutUint16(b[flagsAt:], flags)
	return endFrame(b, start)
}
