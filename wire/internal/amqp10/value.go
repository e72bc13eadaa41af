package amqp10

// A Value is one encoded value of AMQP 1.0. The zero value stands for a missing one.
type Value struct {
	Code    byte
	Content []byte // without the code and the length
}

// SplitValue reads a value, and skips the descriptors before it.
func SplitValue(b []byte) (v Value, rest []byte, ok bool) {
	if v.Code, b, ok = splitCode(b); ok {
		v.Content, rest, ok = SplitContent(v.Code, b)
	}
	return v, rest, ok
}

func splitCode(b []byte) (code byte, rest []byte, ok bool) {
	for len(b) > 1 && b[0] == Described {
		if _, b, ok = SplitContent(b[1], b[2:]); !ok {
			return 0, nil, false
		}
	}
	if len(b) == 0 {
		return 0, nil, false
	}
	return b[0], b[1:], true
}

// Is reports whether v has a type of variable width, in either form.
func (v Value) Is(code byte) bool { return v.Code&^Wide == code }

// Text returns a string, a symbol or a binary, and nil for any other type.
func (v Value) Text() []byte {
	if v.Is(String) || v.Is(Symbol) || v.Is(Binary) {
		return v.Content
	}
	return nil
}

// Unsigned returns a number of any unsigned type.
func (v Value) Unsigned() (n uint64, ok bool) {
	switch v.Code {
	case ZeroUint, ZeroUlong, Ubyte, SmallUint, SmallUlong, Ushort, Uint, Ulong:
		return Unsigned(v.Content), true
	}
	return 0, false
}

// Boolean returns a boolean in any of its encodings.
func (v Value) Boolean() (on, ok bool) {
	ok = v.Code == True || v.Code == False || v.Code == Boolean
	return ok && (v.Code == True || Unsigned(v.Content) != 0), ok
}

// Items reads the values of a list, a map or an array one after the other.
type Items struct {
	left   uint64
	Rest   []byte // after the items that were read
	array  bool
	code   byte // of all items of an array
	Failed bool
}

// Items returns none unless v is a list, a map or an array.
func (v Value) Items() (it Items) {
	if v.Code < List {
		return it
	}
	var ok bool
	it.left, it.Rest, ok = SplitLength(v.Code, v.Content)
	it.array = v.Is(Array)
	if ok && it.array && it.left > 0 {
		it.code, it.Rest, ok = splitCode(it.Rest)
	}
	it.Failed = !ok
	return it
}

// More reports whether an item is left.
func (it *Items) More() bool { return it.left > 0 && !it.Failed }

// Next returns the zero value after the last item.
func (it *Items) Next() (v Value) {
	if !it.More() {
		return v
	}
	var ok bool
	it.left--
	if it.array {
		v.Code = it.code
		v.Content, it.Rest, ok = SplitContent(it.code, it.Rest)
	} else {
		v, it.Rest, ok = SplitValue(it.Rest)
	}
	it.Failed = !ok
	if it.Failed {
		return Value{}
	}
	return v
}
