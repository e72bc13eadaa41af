package kafka

import (
	"bytes"
	"encoding/binary"
	"slices"
	"unicode/utf8"

	"github.com/millrace/millrace/wire/internal/amqp10"
)

// Kafka's headers are a list, whose names may repeat and may be any bytes. Application properties
// are a map with names in UTF-8. So the map gets the last header of each such name, which is the one
// that Kafka's lastHeader returns. If that omits any, the annotation x-kafka-headers also keeps the
// whole list in Kafka's encoding.
//
// Any publisher can write that annotation, and a program that forwards a message may copy it but
// change the properties. So it counts only if it is well-formed and gives exactly the message's
// properties. Otherwise Kafka's readers would see other values than filters and all other readers.

// propertiesMax is how many of a record's last headers can become properties. It bounds the search
// for repeated names, which compares each with all others.
const propertiesMax = 128

type header struct{ name, value []byte }

// properties are those of a record's headers that the map holds.
type properties struct {
	headers [propertiesMax]header
	count   int
	partial bool // the record has further headers
}

// read chooses among a record's encoded headers, and reports whether those are well-formed.
func (p *properties) read(encoded []byte) bool {
	r := reader{data: encoded}
	total := r.number(binary.MaxVarintLen32)
	p.count = 0
	for left := total; left > 0; left-- {
		var h header
		h.name, h.value = r.header()
		if r.failed || h.name == nil {
			return false
		}
		if left <= propertiesMax && utf8.Valid(h.name) {
			p.put(h)
		}
	}
	p.partial = int64(p.count) < total
	return !r.failed && total >= 0 && len(r.rest()) == 0
}

func (p *properties) put(h header) {
	i := slices.IndexFunc(p.headers[:p.count], func(earlier header) bool { return bytes.Equal(earlier.name, h.name) })
	if i < 0 {
		i = p.count
		p.count++
	}
	p.headers[i] = h
}

func (p *properties) value(name string) []byte {
	for _, h := range p.headers[:p.count] {
		if string(h.name) == name {
			return h.value
		}
	}
	return nil
}

func (p *properties) appendSection(dst []byte) []byte {
	dst, start := amqp10.BeginMap(dst, amqp10.SectionApplicationProperties)
	for _, h := range p.headers[:p.count] {
		dst = amqp10.AppendText(amqp10.AppendSized(dst, amqp10.String, h.name), h.value)
	}
	return amqp10.EndMap(dst, start, p.count)
}

// agree reports whether encoded headers are well-formed, and give these application properties in
// any order.
func agree(encoded []byte, application amqp10.Value) bool {
	var p properties
	if !p.read(encoded) {
		return false
	}
	missing := p.headers[:p.count]
	for pairs := application.Items(); pairs.More(); {
		name := pairs.Next().Text()
		value := pairs.Next()
		i := slices.IndexFunc(missing, func(h header) bool { return bytes.Equal(h.name, name) })
		if i < 0 || !holds(value, missing[i].value) {
			return false
		}
		missing[i] = missing[0]
		missing = missing[1:]
	}
	return len(missing) == 0
}

func holds(v amqp10.Value, text []byte) bool {
	if text == nil {
		return v.Code == amqp10.Null
	}
	return v.Text() != nil && bytes.Equal(v.Content, text)
}
