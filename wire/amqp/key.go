package amqp

import "github.com/millrace/millrace/wire/internal/amqp10"

// Key returns the key in a message's annotation x-routing-key, which all ports share. It may be
// empty, and shares message's memory. A message of AMQP 0-9-1 has no key if its routing key is
// empty or if it went to the default exchange, because that is only an address.
func Key(message []byte) (key []byte, ok bool) {
	var s amqp10.Sections
	if s.Split(message) {
		key = amqp10.Key(s.Annotations)
	}
	return key, key != nil
}

// AppendKey appends a section of annotations that holds only a key, which may be any bytes. The
// message's properties and body must follow it.
func AppendKey(dst []byte, key string) []byte {
	dst, start := amqp10.BeginMap(dst, SectionAnnotations)
	dst = amqp10.AppendSized(dst, amqp10.Symbol, amqp10.KeyAnnotation)
	return amqp10.EndMap(amqp10.AppendText(dst, []byte(key)), start, 1)
}
