package kafka

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/socket"
)

const (
	// produceBytesMax is Kafka's socket.request.max.bytes. franz-go and sarama fill a request up to it.
	produceBytesMax = 100 << 20
	// fetchRequestBytesMax holds 14,000 partitions even if the longest name precedes each, as it can in Java's Fetch.
	fetchRequestBytesMax = 4 << 20
	// requestBytesMax bounds the other calls, which are decoded whole.
	requestBytesMax = 256 << 10
	// metadataBytesMax leaves room for as many topics as before version 10, which adds an id of 16 bytes to each name.
	metadataBytesMax = 2 * requestBytesMax
	// decodedWeight is about the most memory that kmsg allocates for one byte of a request.
	decodedWeight = 48
	// idleTimeout is Kafka's connections.max.idle.ms.
	idleTimeout = 10 * time.Minute
)

// header begins each request:
//
//	size i32 │ call i16 │ version i16 │ correlation id i32 │ client id, with an i16 length │ tags, if flexible
type header struct {
	key         kmsg.Key
	version     int16
	correlation int32
	clientID    string
}

// input reads a connection's requests field by field, so that a large Produce is never in memory as a whole.
// After the first error, which stays in err, all fields are zero.
type input struct {
	frames       *socket.Reader
	account      *admission.Account // nil before the login, when no field is large
	frameTimeout time.Duration      // for the next bytes of a request that has begun
	body         []byte             // the unread bytes, if frames is nil; see rest

	size     int     // of the request
	left     int     // the unread bytes of the request
	flexible bool    // the request has varint lengths and tagged fields
	large    *[]byte // holds the last field, if that needed a reservation
	err      error
}

func (in *input) fail(format string, values ...any) {
	if in.err == nil {
		in.err = fmt.Errorf("%w: %s", errRequest, fmt.Sprintf(format, values...))
	}
}

// begin waits for the next frame, and reads its size.
func (in *input) begin() {
	in.frames.IdleTimeout = idleTimeout
	in.flexible = false
	in.left = 4
	in.size = int(in.int32())
	in.left = in.size
	in.frames.IdleTimeout = in.frameTimeout
}

// limit refuses a frame that is larger.
func (in *input) limit(bytesMax int) {
	if in.size < 0 || in.size > bytesMax {
		in.fail("it has %d bytes, and the limit is %d", uint32(in.size), bytesMax)
	}
}

// header begins the next request. bytesMax is the limit for calls without one of their own.
func (in *input) header(bytesMax int) (h header) {
	in.begin()
	in.limit(produceBytesMax)
	h.key = kmsg.Key(in.int16())
	switch h.key {
	case kmsg.Produce:
	case kmsg.SyncGroup: // readSync skips a large one, so that it gets an answer
	case kmsg.Fetch:
		in.limit(fetchRequestBytesMax)
	case kmsg.Metadata:
		in.limit(metadataBytesMax)
	default:
		in.limit(bytesMax)
	}
	h.version = in.int16()
	h.correlation = in.int32()
	switch {
	case isServed(h.key, h.version):
		h.clientID = in.text()
		in.flexible = h.request().IsFlexible()
		in.skipTags()
	case h.key != kmsg.ApiVersions:
		in.fail("%s (call %d) in version %d is not supported", h.key.Name(), h.key, h.version)
	}
	return h
}

func (h header) request() kmsg.Request {
	q := h.key.Request()
	q.SetVersion(h.version)
	return q
}

// rest waits for the rest of the request, and returns an input that reads it from memory, and so never waits.
// That one is valid until in reads on.
func (in *input) rest() *input {
	body := in.take(in.left)
	return &input{body: body, left: len(body), flexible: in.flexible, err: in.err}
}

// take returns the next n bytes, which are valid until the next field is read.
func (in *input) take(n int) []byte {
	if !in.advance(n) {
		return nil
	}
	if in.frames == nil {
		field := in.body[:n:n]
		in.body = in.body[n:]
		return field
	}
	if len(in.frames.Held()) < n && in.account.Large(n) {
		return in.takeLarge(n)
	}
	var held []byte
	if held, in.err = in.frames.Peek(n); in.err != nil {
		return nil
	}
	in.frames.Skip(n)
	return held[:n:n]
}

func (in *input) takeLarge(n int) []byte {
	var reservation *admission.Reservation
	if reservation, in.err = in.frames.Reserve(bufferSize(n)); in.err != nil {
		return nil
	}
	in.large = takeBuffer(n)
	field := *in.large
	in.eachPiece(n, func(piece []byte) {
		field = append(field, piece...)
		reservation.Progress()
	})
	reservation.Excuse()
	return field
}

// skip drops the next n bytes as they arrive.
func (in *input) skip(n int) {
	if in.frames == nil {
		in.take(n)
	} else if in.advance(n) {
		in.eachPiece(n, func([]byte) {})
	}
}

func (in *input) eachPiece(n int, use func([]byte)) {
	for n > 0 && in.err == nil {
		var held []byte
		held, in.err = in.frames.Peek(1)
		piece := held[:min(len(held), n)]
		use(piece)
		in.frames.Skip(len(piece))
		n -= len(piece)
	}
}

// advance counts n bytes as read, unless the request has fewer.
func (in *input) advance(n int) bool {
	in.release()
	if n < 0 || n > in.left {
		in.fail("it is truncated or malformed")
	}
	if in.err == nil {
		in.left -= n
	}
	return in.err == nil
}

// release frees the memory of the last field.
func (in *input) release() {
	if in.large != nil {
		giveBuffer(in.large)
		in.large = nil
		in.frames.Unreserve()
	}
}

func (in *input) unsigned(bytes int) (n uint32) {
	for _, b := range in.take(bytes) {
		n = n<<8 | uint32(b)
	}
	return n
}

func (in *input) int16() int16 { return int16(in.unsigned(2)) }
func (in *input) int32() int32 { return int32(in.unsigned(4)) }

func (in *input) int64() int64 {
	high := in.unsigned(4)
	return int64(high)<<32 | int64(in.unsigned(4))
}

func (in *input) varint() (n int) {
	for i := range binary.MaxVarintLen32 {
		b := in.unsigned(1)
		n |= int(b&0x7f) << (7 * i)
		if b < 0x80 {
			return n
		}
	}
	in.fail("a varint is too long")
	return 0
}

// length reads the length of an array or of bytes. Null counts as empty.
func (in *input) length() int {
	if in.flexible {
		return max(in.varint()-1, 0)
	}
	return max(int(in.int32()), 0)
}

// text reads a string. Null counts as empty.
func (in *input) text() string {
	n := 0
	if in.flexible {
		n = in.length()
	} else {
		n = max(int(in.int16()), 0)
	}
	if n > math.MaxInt16 {
		in.fail("a string has %d bytes", n)
	}
	return string(in.take(n))
}

// tagsMax bounds the tagged fields of one structure. The versions that input reads define at most one.
const tagsMax = 16

func (in *input) skipTags() {
	if !in.flexible {
		return
	}
	count := in.varint()
	if count > tagsMax {
		in.fail("it has %d tagged fields", count)
		return
	}
	for range count {
		in.varint()
		in.skip(in.varint())
	}
}

// guessProtocol names a foreign protocol by a connection's first bytes, or returns "".
func guessProtocol(first []byte) string {
	switch wrapper := socket.GuessWrapper(first, "kafka.tls.addr"); {
	case wrapper != "":
		return wrapper
	case string(first) == "AMQP":
		return "AMQP: it has a port of its own, amqp.addr"
	}
	return ""
}
