package convert

import "github.com/millrace/millrace/wire/internal/amqp10"

// A value is one encoded value of AMQP 1.0. The zero value stands for a missing one.
type value struct {
	code    byte
	content []byte // without the code and the length
}

// splitValue reads a value, and skips the descriptors before it.
func splitValue(b []byte) (v value, rest []byte, ok bool) {
	if v.code, b, ok = splitCode(b); ok {
		v.content, rest, ok = amqp10.SplitContent(v.code, b)
	}
	return v, rest, ok
}

func splitCode(b []byte) (code byte, rest []byte, ok bool) {
	for len(b) > 1 && b[0] == amqp10.Described {
		if _, b, ok = amqp10.SplitContent(b[1], b[2:]); !ok {
			return 0, nil, false
		}
	}
	if len(b) == 0 {
		return 0, nil, false
	}
	return b[0], b[1:], true
}

// is reports whether v has a type of variable width, in either form.
func (v value) is(code byte) bool { return v.code&^amqp10.Wide == code }

// text returns a string, a symbol or a binary, and nil for any other type.
func (v value) text() []byte {
	if v.is(amqp10.String) || v.is(amqp10.Symbol) || v.is(amqp10.Binary) {
		return v.content
	}
	return nil
}

func (v value) unsigned() (n uint64, ok bool) {
	switch v.code {
	case amqp10.ZeroUint, amqp10.ZeroUlong, amqp10.Ubyte, amqp10.SmallUint, amqp10.SmallUlong, amqp10.Ushort, amqp10.Uint, amqp10.Ulong:
		return amqp10.Unsigned(v.content), true
	}
	return 0, false
}

func (v value) boolean() (on, ok bool) {
	ok = v.code == amqp10.True || v.code == amqp10.False || v.code == amqp10.Boolean
	return ok && (v.code == amqp10.True || amqp10.Unsigned(v.content) != 0), ok
}

// items reads the values of a list, a map or an array one after the other.
type items struct {
	left   uint64
	rest   []byte
	array  bool
	code   byte // of all items of an array
	failed bool
}

// items returns none unless v is a list, a map or an array.
func (v value) items() (it items) {
	if v.code < amqp10.List {
		return it
	}
	var ok bool
	it.left, it.rest, ok = amqp10.SplitLength(v.code, v.content)
	if it.array = v.is(amqp10.Array); ok && it.array && it.left > 0 {
		it.code, it.rest, ok = splitCode(it.rest)
	}
	it.failed = !ok
	return it
}

func (it *items) more() bool { return it.left > 0 && !it.failed }

// next returns the zero value after the last item.
func (it *items) next() (v value) {
	if !it.more() {
		return v
	}
	var ok bool
	if it.left--; it.array {
		v.code = it.code
		v.content, it.rest, ok = amqp10.SplitContent(it.code, it.rest)
	} else {
		v, it.rest, ok = splitValue(it.rest)
	}
	if it.failed = !ok; it.failed {
		return value{}
	}
	return v
}

// sections are the parts of a stored message.
type sections struct {
	header, annotations, properties, application value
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
		v, rest, ok := splitValue(encoded)
		isList := v.is(amqp10.List) || v.code == amqp10.EmptyList || v.code == amqp10.Null
		isMap := v.is(amqp10.Map) || v.code == amqp10.Null
		switch section {
		case amqp10.SectionHeader:
			s.header, ok = v, ok && isList
		case amqp10.SectionAnnotations:
			s.annotations, ok = v, ok && isMap
		case amqp10.SectionProperties:
			s.properties, ok = v, ok && isList
		case amqp10.SectionApplicationProperties:
			s.application, ok = v, ok && isMap
		case amqp10.SectionData:
			if ok = ok && s.encodedBody == nil && (v.is(amqp10.Binary) || v.code == amqp10.Null); s.data == nil {
				s.data, s.moreData = v.content, rest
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
