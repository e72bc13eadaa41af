package amqp091

import "fmt"

// Method is the payload of a method frame. methods.go lists its types.
type Method interface {
	ID() MethodID
	// fields lists the fields once, for both encoding and decoding.
	fields(*codec)
}

// MethodID is a class in the high half, and a method of that class in the low half.
type MethodID uint32

// String returns a name such as "basic.publish".
func (id MethodID) String() string {
	if kind, known := methods[id]; known {
		return kind.name
	}
	return fmt.Sprintf("method %d of class %d", uint16(id), id>>16)
}

// Decoder decodes methods. It reuses the values that it returns for the methods that come with every
// message, so a result is valid until the next call. The zero Decoder is ready.
type Decoder struct {
	codec   codec
	publish BasicPublish
	ack     BasicAck
}

// IDOf returns the id of the method in a payload, or 0 if the payload is too short.
func IDOf(payload []byte) MethodID { return MethodID((&reader{rest: payload}).number(4)) }

// Method reads the payload of a method frame.
//
//	class u16 │ method u16 │ fields
func (d *Decoder) Method(payload []byte) (Method, error) {
	d.codec = codec{decoding: true, in: reader{rest: payload}}
	var m Method
	switch id := MethodID(d.codec.in.number(4)); id {
	case d.publish.ID():
		m = &d.publish
	case d.ack.ID():
		m = &d.ack
	default:
		kind, known := methods[id]
		if !known {
			return nil, ErrUnknownMethod
		}
		m = kind.new()
	}
	m.fields(&d.codec)
	whole := d.codec.in.done()
	d.codec = codec{} // it would keep the payload's buffer
	if !whole {
		return nil, ErrMalformed
	}
	return m, nil
}

// AppendMethod appends a method frame.
func AppendMethod(b []byte, channel uint16, m Method) []byte {
	return new(Encoder).Method(b, channel, m)
}

// Encoder is AppendMethod without an allocation for each call. The zero Encoder is ready.
type Encoder struct{ codec codec }

// Method appends a method frame.
func (e *Encoder) Method(b []byte, channel uint16, m Method) []byte {
	b, start := beginFrame(b, FrameMethod, channel)
	e.codec.out = b
	id := m.ID()
	number(&e.codec, &id, 4)
	m.fields(&e.codec)
	b = e.codec.out
	e.codec.out = nil
	return endFrame(b, start)
}

// codec moves fields from in to a method, or from a method to out.
type codec struct {
	decoding bool
	in       reader
	out      []byte
}

func number[N ~uint8 | ~uint16 | ~uint32 | ~uint64](c *codec, n *N, width int) {
	if c.decoding {
		*n = N(c.in.number(uint64(width)))
		return
	}
	for i := width - 1; i >= 0; i-- {
		c.out = append(c.out, byte(uint64(*n)>>(8*i)))
	}
}

func short[S ~string | ~[]byte](c *codec, text *S) {
	if c.decoding {
		*text = S(c.in.short())
	} else {
		c.out = AppendName(c.out, *text)
	}
}

func long[S ~string | ~[]byte](c *codec, text *S) {
	if c.decoding {
		*text = S(c.in.long())
	} else {
		c.out = appendLong(c.out, *text)
	}
}

func (c *codec) table(t *Table) {
	if c.decoding {
		*t = c.in.table()
	} else {
		c.out = appendLong(c.out, *t)
	}
}

// bits packs up to eight flags into one byte, from the lowest bit up.
func (c *codec) bits(flags ...*bool) {
	var packed uint8
	for i, flag := range flags {
		if *flag {
			packed |= 1 << i
		}
	}
	number(c, &packed, 1)
	if c.decoding {
		for i, flag := range flags {
			*flag = packed&(1<<i) != 0
		}
	}
}

// The specification reserves some fields. They are written as zero, and ignored.
func (c *codec) reservedNumber() { number(c, new(uint16), 2) }
func (c *codec) reservedShort()  { short(c, new([]byte)) }
func (c *codec) reservedLong()   { long(c, new([]byte)) }
