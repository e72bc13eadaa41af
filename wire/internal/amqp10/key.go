package amqp10

import "unicode/utf8"

const (
	// KeyAnnotation holds a message's key, whichever port it came by.
	KeyAnnotation = "x-routing-key"
	// ExchangeAnnotation names the exchange of a message that came by AMQP 0-9-1.
	ExchangeAnnotation = "x-exchange"
)

// Key returns the key in a message's annotations, or nil. A key can be empty.
//
// AMQP 0-9-1 gives every message a routing key. That is no key if it is empty, or if the message
// went to the default exchange, where it is only the stream's name.
func Key(annotations Value) []byte {
	if !annotations.Is(Map) {
		return nil
	}
	var key, exchange []byte
	pairs := annotations.Items()
	for pairs.More() {
		switch name, value := pairs.Next().Text(), pairs.Next(); string(name) {
		case KeyAnnotation:
			key = value.Text()
		case ExchangeAnnotation:
			exchange = value.Text()
		}
	}
	onlyAddress := exchange != nil && min(len(exchange), len(key)) == 0
	if onlyAddress || pairs.Failed {
		return nil
	}
	return key
}

// HasExchange reports whether a message's annotations say that it came by AMQP 0-9-1.
func HasExchange(annotations Value) bool {
	for pairs := annotations.Items(); pairs.More(); {
		if name, _ := pairs.Next().Text(), pairs.Next(); string(name) == ExchangeAnnotation {
			return true
		}
	}
	return false
}

// AppendText appends a string if text is UTF-8, a null if it is nil, and otherwise a binary.
func AppendText(dst, text []byte) []byte {
	switch {
	case text == nil:
		return append(dst, Null)
	case utf8.Valid(text):
		return AppendSized(dst, String, text)
	}
	return AppendSized(dst, Binary, text)
}
