package convert

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/internal/amqp10"
)

// Append appends a published message to dst, as AMQP 1.0. The headers must be a valid table.
func Append(dst, exchange, routingKey []byte, p *amqp091.Properties, body []byte) []byte {
	encoded := string(p.Type) == typeEncoded && isEncodedBody(body)
	dst = appendHeader(dst, p)
	dst = appendAnnotations(dst, exchange, routingKey, p)
	dst = appendProperties(dst, p)
	dst = appendApplicationProperties(dst, p.Headers)
	if encoded {
		return append(dst, body...)
	}
	return amqp10.AppendSized(appendDescriptor(dst, amqp10.SectionData), amqp10.Binary, body)
}

// FilterValue returns the filter value that the headers give, or nil.
func FilterValue(headers amqp091.Table) []byte {
	if v, _ := headers.Get(FilterHeader); v.Type == amqp091.String || v.Type == amqp091.Bytes {
		return v.Data
	}
	return nil
}

// isEncodedBody reports whether a body is what Read delivers with the type typeEncoded.
func isEncodedBody(body []byte) bool {
	var s amqp10.Sections
	return s.Split(body) && len(s.EncodedBody) == len(body) && len(body) > 0
}

func appendDescriptor(dst []byte, section byte) []byte {
	return append(dst, amqp10.Described, amqp10.SmallUlong, section)
}

// A compound is a list or a map that is being appended.
type compound struct {
	start int // of its type code
	count int
	// A list drops the nulls at its end. These are the count and the end without them.
	kept, keptEnd int
}

// compoundHeadBytes is a type code, a size and a count in their wide form.
const compoundHeadBytes = 9

func beginCompound(dst []byte, code byte) ([]byte, compound) {
	return append(dst, code|amqp10.Wide, 0, 0, 0, 0, 0, 0, 0, 0), compound{start: len(dst), keptEnd: len(dst) + compoundHeadBytes}
}

// field counts the field of a section's list that was appended to dst.
func (c *compound) field(dst []byte, present bool) []byte {
	c.count++
	if !present {
		return append(dst, amqp10.Null)
	}
	c.kept = c.count
	c.keptEnd = len(dst)
	return dst
}

// endFields ends a list that was written with field.
func (c *compound) endFields(dst []byte) []byte {
	c.count = c.kept
	return c.end(dst[:c.keptEnd])
}

// end fills in the size and the count, in the short form if they fit.
func (c *compound) end(dst []byte) []byte {
	head := dst[c.start:]
	content := dst[c.start+compoundHeadBytes:]
	switch code := head[0] &^ amqp10.Wide; {
	case c.count == 0 && code == amqp10.List:
		return append(dst[:c.start], amqp10.EmptyList)
	case len(content) < math.MaxUint8:
		return append(append(dst[:c.start], code, byte(len(content)+1), byte(c.count)), content...)
	}
	binary.BigEndian.PutUint32(head[1:], uint32(len(content)+4))
	binary.BigEndian.PutUint32(head[5:], uint32(c.count))
	return dst
}

// ttl returns the expiration if the header's ttl gives the same text back.
func ttl(expiration []byte) (millis uint32, ok bool) {
	var n uint64
	for _, c := range expiration {
		n = 10*n + uint64(c-'0')
		if c < '0' || c > '9' || n > math.MaxUint32 {
			return 0, false
		}
	}
	return uint32(n), len(expiration) == 1 || len(expiration) > 1 && expiration[0] != '0'
}

func appendHeader(dst []byte, p *amqp091.Properties) []byte {
	dst, list := beginCompound(appendDescriptor(dst, amqp10.SectionHeader), amqp10.List)
	dst = list.field(appendBool(dst, p.HasDeliveryMode && p.DeliveryMode == persistent), true)
	if p.HasPriority {
		dst = append(dst, amqp10.Ubyte, p.Priority)
	}
	dst = list.field(dst, p.HasPriority)
	millis, expires := ttl(p.Expiration)
	if expires {
		dst = binary.BigEndian.AppendUint32(append(dst, amqp10.Uint), millis)
	}
	dst = list.field(dst, expires)
	dst = list.field(appendBool(dst, true), true) // first-acquirer, as RabbitMQ stores it
	return list.endFields(dst)
}

func appendAnnotations(dst, exchange, routingKey []byte, p *amqp091.Properties) []byte {
	dst, pairs := beginCompound(appendDescriptor(dst, amqp10.SectionAnnotations), amqp10.Map)
	put := func(key string, text []byte) {
		dst = appendText(amqp10.AppendSized(dst, amqp10.Symbol, key), text)
		pairs.count += 2
	}
	put(keyExchange, exchange)
	put(keyRoutingKey, routingKey)
	if p.Type != nil {
		put(keyType, p.Type)
	}
	if _, ok := ttl(p.Expiration); !ok && p.Expiration != nil {
		put(keyExpiration, p.Expiration)
	}
	copies, _ := p.Headers.Get(copyHeader)
	if copies.Type == amqp091.Array {
		dst = appendValue(amqp10.AppendSized(dst, amqp10.Symbol, keyCopies), copies)
		pairs.count += 2
	}
	for name, value := range p.Headers.All() {
		if hasPrefix(name, "x-") && !isHidden(name) && (string(name) != keyCopies || copies.Type != amqp091.Array) {
			dst = appendValue(appendUTF8(dst, amqp10.Symbol, name), value)
			pairs.count += 2
		}
	}
	return pairs.end(dst)
}

func appendProperties(dst []byte, p *amqp091.Properties) []byte {
	dst, list := beginCompound(appendDescriptor(dst, amqp10.SectionProperties), amqp10.List)
	dst = list.field(appendID(dst, p.MessageID), p.MessageID != nil)
	if p.UserID != nil {
		dst = amqp10.AppendSized(dst, amqp10.Binary, p.UserID)
	}
	dst = list.field(dst, p.UserID != nil)
	dst = list.field(list.field(dst, false), false) // to, subject
	dst = list.field(appendAddress(dst, p.ReplyTo), p.ReplyTo != nil)
	dst = list.field(appendID(dst, p.CorrelationID), p.CorrelationID != nil)
	dst = list.field(appendUTF8(dst, amqp10.Symbol, p.ContentType), p.ContentType != nil)
	dst = list.field(appendUTF8(dst, amqp10.Symbol, p.ContentEncoding), p.ContentEncoding != nil)
	dst = list.field(dst, false) // absolute-expiry-time
	if p.HasTimestamp {
		dst = appendTime(dst, p.Timestamp)
	}
	dst = list.field(dst, p.HasTimestamp)
	dst = list.field(appendUTF8(dst, amqp10.String, p.AppID), p.AppID != nil)
	return list.endFields(dst)
}

func appendApplicationProperties(dst []byte, headers amqp091.Table) []byte {
	without := len(dst)
	dst, pairs := beginCompound(appendDescriptor(dst, amqp10.SectionApplicationProperties), amqp10.Map)
	for name, value := range headers.All() {
		if !hasPrefix(name, "x-") && value.Type != amqp091.Array && value.Type != amqp091.Nested {
			dst = appendValue(appendUTF8(dst, amqp10.String, name), value)
			pairs.count += 2
		}
	}
	if pairs.count == 0 {
		return dst[:without]
	}
	return pairs.end(dst)
}

// sameBytes has the types of AMQP 1.0 whose content is that of a type of AMQP 0-9-1.
var sameBytes = [256]byte{
	amqp091.Void: amqp10.Null,
	amqp091.Int8: amqp10.Byte, amqp091.Int16: amqp10.Short, amqp091.Int32: amqp10.Int, amqp091.Int64: amqp10.Long,
	amqp091.Uint8: amqp10.Ubyte, amqp091.Uint16: amqp10.Ushort, amqp091.Uint32: amqp10.Uint,
	amqp091.Float32: amqp10.Float, amqp091.Float64: amqp10.Double,
}

func appendValue(dst []byte, v amqp091.Value) []byte {
	var c compound
	switch v.Type {
	case amqp091.String:
		return appendText(dst, v.Data)
	case amqp091.Bytes:
		return amqp10.AppendSized(dst, amqp10.Binary, v.Data)
	case amqp091.Bool:
		return appendBool(dst, v.Bits() != 0)
	case amqp091.Timestamp:
		return appendTime(dst, v.Bits())
	case amqp091.Decimal: // few stream clients can decode the decimals of AMQP 1.0
		return amqp10.AppendSized(dst, amqp10.String, decimalText(v))
	case amqp091.Array:
		dst, c = beginCompound(dst, amqp10.List)
		for item := range v.Items() {
			dst = appendValue(dst, item)
			c.count++
		}
		return c.end(dst)
	case amqp091.Nested:
		dst, c = beginCompound(dst, amqp10.Map)
		for name, item := range v.Table().All() {
			dst = appendValue(appendUTF8(dst, amqp10.Symbol, name), item)
			c.count += 2
		}
		return c.end(dst)
	}
	return append(append(dst, sameBytes[v.Type]), v.Data...)
}

// decimalText writes a decimal in full, or with an exponent if it has many leading zeros.
func decimalText(v amqp091.Value) string {
	const placesMax = 16
	scale := int(v.Data[0])
	n := amqp10.Signed(v.Data[1:])
	text := strconv.FormatInt(n, 10)
	switch {
	case scale == 0:
		return text
	case scale > placesMax:
		return text + "e-" + strconv.Itoa(scale)
	}
	digits := strings.TrimPrefix(text, "-")
	sign := text[:len(text)-len(digits)]
	digits = strings.Repeat("0", max(scale+1-len(digits), 0)) + digits
	return sign + digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
}

func appendBool(dst []byte, on bool) []byte {
	if on {
		return append(dst, amqp10.True)
	}
	return append(dst, amqp10.False)
}

// appendTime stops at the ends of the range. Some publishers send nanoseconds.
func appendTime(dst []byte, seconds uint64) []byte {
	millis := max(min(int64(seconds), math.MaxInt64/1000), math.MinInt64/1000) * 1000
	return binary.BigEndian.AppendUint64(append(dst, amqp10.Timestamp), uint64(millis))
}

// appendText appends a string if text can be one, and otherwise a binary.
func appendText(dst, text []byte) []byte {
	if utf8.Valid(text) && bytes.IndexByte(text, 0) < 0 {
		return amqp10.AppendSized(dst, amqp10.String, text)
	}
	return amqp10.AppendSized(dst, amqp10.Binary, text)
}

// appendUTF8 appends a string or a symbol, or nothing for nil. A question mark replaces each run
// of bytes that is not UTF-8, so a short string stays short.
func appendUTF8(dst []byte, code byte, text []byte) []byte {
	switch {
	case text == nil:
		return dst
	case !utf8.Valid(text):
		text = bytes.ToValidUTF8(text, []byte("?"))
	}
	return amqp10.AppendSized(dst, code, text)
}

// uuidGroups are the lengths in bytes of the parts of a UUID's text.
var uuidGroups = [...]int{4, 2, 2, 2, 6}

// appendID appends a message id or a correlation id, or nothing for nil.
func appendID(dst, id []byte) []byte {
	if id == nil {
		return dst
	}
	if len(id) != len(uuidPrefix)+36 || !hasPrefix(id, uuidPrefix) {
		return appendText(dst, id)
	}
	uuid := append(dst, amqp10.UUID)
	rest := id[len(uuidPrefix):]
	for _, n := range uuidGroups {
		var err error
		uuid, err = hex.AppendDecode(uuid, rest[:2*n])
		rest = rest[2*n:]
		if err != nil || len(rest) > 0 && rest[0] != '-' {
			return appendText(dst, id)
		}
		rest = rest[min(len(rest), 1):]
	}
	return uuid
}

// appendAddress appends the address of a queue, or nothing for nil.
func appendAddress(dst, queue []byte) []byte {
	if queue == nil {
		return dst
	}
	const digits = "0123456789ABCDEF"
	address := append(make([]byte, 0, len(queuePrefix)+3*amqp091.ShortMax), queuePrefix...)
	for _, c := range queue {
		if 'a' <= c|0x20 && c|0x20 <= 'z' || '0' <= c && c <= '9' || c == '-' || c == '.' || c == '_' || c == '~' {
			address = append(address, c)
		} else {
			address = append(address, '%', digits[c>>4], digits[c&15])
		}
	}
	return amqp10.AppendSized(dst, amqp10.String, address)
}
