package convert

import (
	"encoding/hex"
	"strconv"
	"unicode/utf8"

	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/internal/amqp10"
)

const (
	// spareValues is how many more values a message may have than bytes. An array of nulls can
	// declare four billion values in ten bytes.
	spareValues = 4096
	// headersBytesMax is the size of the largest frame, and headers can't be split.
	headersBytesMax = 128 << 10
	// keptBytesMax bounds each buffer that a Delivery keeps after a large message.
	keptBytesMax = 64 << 10
)

// A Delivery is a stored message in AMQP 0-9-1. The zero value is ready for Read.
type Delivery struct {
	Exchange, RoutingKey []byte
	Properties           amqp091.Properties
	Body                 []byte

	headers []byte
	texts   []byte // what the message does not hold as it is delivered
	values  int    // how many more may be read; negative after a failure
}

// Read converts a message of a stream. The fields point into the message and into d's own
// memory, and are valid until the next call. Bytes that are not AMQP 1.0 become the body.
// So does a message whose headers fit no frame, with the type amqp-1.0.
func (d *Delivery) Read(message []byte, stream string, offset uint64) {
	var s amqp10.Sections
	d.reset(len(message), stream, offset)
	if !s.Split(message) || !d.convert(&s) {
		tooLarge := len(d.headers) > headersBytesMax
		d.reset(0, stream, offset)
		d.Body = message
		if tooLarge {
			d.Properties.Type = d.keep(append(d.texts, typeEncoded...))
		}
	}
	d.Properties.Headers = d.headers
}

// CopiesBody reports whether Read may copy the body of a message, because that has several parts.
// Otherwise the Body is a part of the message.
func CopiesBody(message []byte) bool {
	var s amqp10.Sections
	return s.Split(message) && hasData(s.MoreData)
}

// hasData reports whether there is a data section among sections that Split has checked.
func hasData(rest []byte) bool {
	for len(rest) > 0 {
		section, encoded, _ := amqp10.SplitDescriptor(rest)
		if section == amqp10.SectionData {
			return true
		}
		_, rest, _ = amqp10.SplitValue(encoded)
	}
	return false
}

func (d *Delivery) reset(size int, stream string, offset uint64) {
	*d = Delivery{headers: emptied(d.headers), texts: append(emptied(d.texts), stream...), values: size + spareValues}
	d.RoutingKey = d.texts
	d.headers = amqp091.AppendNumber(amqp091.AppendName(d.headers, OffsetHeader), amqp091.Int64, offset)
}

func emptied(buffer []byte) []byte {
	if cap(buffer) > keptBytesMax {
		return nil
	}
	return buffer[:0]
}

// keep takes d.texts with something appended, and returns that. It is never nil.
func (d *Delivery) keep(longer []byte) []byte {
	text := longer[len(d.texts):len(longer):len(longer)]
	d.texts = longer
	if text == nil {
		return []byte{}
	}
	return text
}

// done records the failure of a list or a map that was read.
func (d *Delivery) done(it *amqp10.Items) {
	if it.Failed {
		d.values = -1
	}
}

func (d *Delivery) convert(s *amqp10.Sections) (ok bool) {
	pairs := s.Annotations.Items()
	for pairs.More() {
		d.readAnnotation(pairs.Next().Text(), pairs.Next())
	}
	d.done(&pairs)
	for pairs = s.Application.Items(); pairs.More(); {
		d.putHeader(pairs.Next().Text(), pairs.Next())
	}
	d.done(&pairs)
	d.readHeader(s.Header.Items())
	d.readProperties(s.Properties.Items())
	d.readBody(s)
	return d.goesOn()
}

// goesOn reports whether the conversion has not failed so far.
func (d *Delivery) goesOn() bool { return d.values >= 0 && len(d.headers) <= headersBytesMax }

func (d *Delivery) readAnnotation(name []byte, v amqp10.Value) {
	switch p := &d.Properties; string(name) {
	case keyExchange:
		d.Exchange = short(v.Text())
	case keyRoutingKey:
		if key := short(v.Text()); key != nil {
			d.RoutingKey = key
		}
	case keyCopies:
		d.putHeader([]byte(copyHeader), v)
	case keyType:
		p.Type = short(v.Text())
	case keyExpiration:
		p.Expiration = short(v.Text())
	case keyDeliveryMode:
		p.DeliveryMode, p.HasDeliveryMode = octet(v)
	case keyPriority:
		p.Priority, p.HasPriority = octet(v)
	case keyDeaths:
		d.putDeaths(name, v)
	default:
		if hasPrefix(name, "x-") && !isHidden(name) {
			d.putHeader(name, v)
		}
	}
}

// short returns nil for a text that does not fit a short string.
func short(text []byte) []byte {
	if len(text) > amqp091.ShortMax {
		return nil
	}
	return text
}

// clipped keeps just enough of a huge header's value that the conversion fails, so the rest is not copied.
func clipped(data []byte) []byte { return data[:min(len(data), headersBytesMax)] }

func octet(v amqp10.Value) (uint8, bool) {
	n, ok := v.Unsigned()
	return uint8(n), ok && n <= 255
}

// readHeader overrides what the annotations have said.
func (d *Delivery) readHeader(fields amqp10.Items) {
	p := &d.Properties
	if durable, ok := fields.Next().Boolean(); durable {
		p.DeliveryMode = persistent
		p.HasDeliveryMode = true
	} else if ok {
		p.DeliveryMode = 1
		p.HasDeliveryMode = true
	}
	if priority, ok := octet(fields.Next()); ok {
		p.Priority = priority
		p.HasPriority = true
	}
	if millis, ok := fields.Next().Unsigned(); ok {
		p.Expiration = d.keep(strconv.AppendUint(d.texts, millis, 10))
	}
	d.done(&fields)
}

func (d *Delivery) readProperties(fields amqp10.Items) {
	d.done(&fields)
	if !fields.More() {
		return
	}
	p := &d.Properties
	p.MessageID = d.readID(fields.Next(), "x-message-id")
	if user := short(fields.Next().Text()); utf8.Valid(user) {
		p.UserID = user
	}
	fields.Next() // to
	fields.Next() // subject
	p.ReplyTo = short(d.readAddress(fields.Next().Text()))
	p.CorrelationID = d.readID(fields.Next(), "x-correlation-id")
	p.ContentType = short(fields.Next().Text())
	p.ContentEncoding = short(fields.Next().Text())
	fields.Next() // absolute-expiry-time
	if created := fields.Next(); created.Code == amqp10.Timestamp {
		p.Timestamp = seconds(created)
		p.HasTimestamp = true
	}
	p.AppID = short(fields.Next().Text())
	d.done(&fields)
}

func seconds(timestamp amqp10.Value) uint64 { return uint64(amqp10.Signed(timestamp.Content) / 1000) }

// readID returns an id as a short string, or else moves it to a header.
func (d *Delivery) readID(v amqp10.Value, header string) []byte {
	if n, ok := v.Unsigned(); ok {
		return d.keep(strconv.AppendUint(d.texts, n, 10))
	}
	switch text := v.Text(); {
	case v.Code == amqp10.UUID:
		return d.keep(appendUUID(d.texts, v.Content))
	case v.Is(amqp10.Binary):
		d.headers = amqp091.AppendValue(amqp091.AppendName(d.headers, header), amqp091.Value{Type: amqp091.Bytes, Data: clipped(text)})
	case len(text) > amqp091.ShortMax:
		d.headers = amqp091.AppendValue(amqp091.AppendName(d.headers, header), amqp091.Value{Type: amqp091.String, Data: clipped(text)})
	default:
		return text
	}
	return nil
}

func appendUUID(dst, uuid []byte) []byte {
	dst = append(dst, uuidPrefix...)
	for _, n := range uuidGroups {
		dst = append(hex.AppendEncode(dst, uuid[:n]), '-')
		uuid = uuid[n:]
	}
	return dst[:len(dst)-1]
}

// readAddress returns the name in the address of a queue, and any other address as it is.
func (d *Delivery) readAddress(address []byte) []byte {
	const encodedBytesMax = len(queuePrefix) + len("%00")*amqp091.ShortMax // a longer name is dropped anyway
	if !hasPrefix(address, queuePrefix) || len(address) > encodedBytesMax {
		return address
	}
	name := d.texts
	for rest := address[len(queuePrefix):]; len(rest) > 0; {
		if rest[0] != '%' {
			name = append(name, rest[0])
			rest = rest[1:]
			continue
		}
		var err error
		if name, err = hex.AppendDecode(name, rest[1:min(3, len(rest))]); err != nil || len(rest) < 3 {
			return address
		}
		rest = rest[3:]
	}
	return d.keep(name)
}

func (d *Delivery) readBody(s *amqp10.Sections) {
	if s.EncodedBody != nil {
		d.Body = s.EncodedBody
		d.Properties.Type = d.keep(append(d.texts, typeEncoded...))
		return
	}
	d.Body = s.Data
	if hasData(s.MoreData) {
		d.Body = d.keep(s.AppendData(d.texts))
	}
}

// putHeader drops the offset of a message that was consumed and published again.
func (d *Delivery) putHeader(name []byte, v amqp10.Value) {
	if string(name) != OffsetHeader {
		d.putField(name, v, 1)
	}
}

// putField appends a field to a table, unless no table can have its name.
func (d *Delivery) putField(name []byte, v amqp10.Value, depth int) {
	d.values--
	if short(name) != nil && d.goesOn() {
		d.headers = amqp091.AppendName(d.headers, name)
		d.putValue(v, depth)
	}
}

// numberTypes has the types of AMQP 0-9-1 for the numbers of AMQP 1.0.
var numberTypes = [256]amqp091.Type{
	amqp10.Ubyte: amqp091.Uint8, amqp10.Ushort: amqp091.Uint16,
	amqp10.ZeroUint: amqp091.Uint32, amqp10.SmallUint: amqp091.Uint32, amqp10.Uint: amqp091.Uint32,
	amqp10.ZeroUlong: amqp091.Int64, amqp10.SmallUlong: amqp091.Int64, amqp10.Ulong: amqp091.Int64,
	amqp10.Byte: amqp091.Int8, amqp10.Short: amqp091.Int16,
	amqp10.SmallInt: amqp091.Int32, amqp10.Int: amqp091.Int32,
	amqp10.SmallLong: amqp091.Int64, amqp10.Long: amqp091.Int64,
	amqp10.Float: amqp091.Float32, amqp10.Double: amqp091.Float64,
}

func (d *Delivery) putValue(v amqp10.Value, depth int) {
	number := func(kind amqp091.Type, bits uint64) { d.headers = amqp091.AppendNumber(d.headers, kind, bits) }
	text := func(kind amqp091.Type, data []byte) {
		d.headers = amqp091.AppendValue(d.headers, amqp091.Value{Type: kind, Data: clipped(data)})
	}
	switch on, isBool := v.Boolean(); {
	case v.Text() != nil:
		text(amqp091.String, v.Content)
	case v.Code == amqp10.SmallInt, v.Code == amqp10.SmallLong:
		number(numberTypes[v.Code], uint64(amqp10.Signed(v.Content)))
	case numberTypes[v.Code] != 0:
		number(numberTypes[v.Code], amqp10.Unsigned(v.Content))
	case on:
		number(amqp091.Bool, 1)
	case isBool:
		number(amqp091.Bool, 0)
	case v.Code == amqp10.Timestamp:
		number(amqp091.Timestamp, seconds(v))
	case v.Code == amqp10.UUID:
		text(amqp091.String, d.keep(appendUUID(d.texts, v.Content)))
	case v.Code == amqp10.Char:
		text(amqp091.String, d.keep(utf8.AppendRune(d.texts, rune(amqp10.Unsigned(v.Content)))))
	case (v.Code >= amqp10.List || v.Code == amqp10.EmptyList) && depth <= amqp091.DepthMax:
		d.putCompound(v, depth)
	case len(v.Content) == 0 || v.Code >= amqp10.List: // null, or nested too deeply
		number(amqp091.Void, 0)
	default: // a decimal
		text(amqp091.Bytes, v.Content)
	}
}

func (d *Delivery) putCompound(v amqp10.Value, depth int) {
	kind := amqp091.Array
	start := 0
	it := v.Items()
	if v.Is(amqp10.Map) {
		kind = amqp091.Nested
	}
	d.headers, start = amqp091.BeginValue(d.headers, kind)
	for it.More() && d.goesOn() {
		if kind == amqp091.Nested {
			d.putField(it.Next().Text(), it.Next(), depth+1)
		} else {
			d.values--
			d.putValue(it.Next(), depth+1)
		}
	}
	d.headers = amqp091.EndValue(d.headers, start)
	d.done(&it)
}
