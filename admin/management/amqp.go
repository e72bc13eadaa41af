package management

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

// message is the body of a publish call. Its properties are those of AMQP 0.9.1.
type message struct {
	RoutingKey string             `json:"routing_key"`
	Payload    *string            `json:"payload"`
	Encoding   string             `json:"payload_encoding"`
	Properties definitions.Values `json:"properties"`
}

// Stream clients expect an AMQP 1.0 message. It is a series of sections, each of them
// the bytes 00 53, the section's code, and one value.
const (
	sectionAnnotations           = 0x72
	sectionProperties            = 0x73
	sectionApplicationProperties = 0x74
	sectionData                  = 0x75

	amqpNull      = 0x40
	amqpTrue      = 0x41
	amqpFalse     = 0x42
	amqpLong      = 0x81
	amqpDouble    = 0x82
	amqpTimestamp = 0x83
	amqpBinary    = 0xa0
	amqpString    = 0xa1
	amqpSymbol    = 0xa3
	amqpList      = 0xd0
	amqpMap       = 0xd1
	// amqpWide turns a code with a length of one byte into the code with four.
	amqpWide = 0x10
)

// encode returns the message in AMQP 1.0, and its filter value. Headers that start with
// "x-" become annotations, and the others application properties.
func (m *message) encode(exchange string) (encoded []byte, filter string, err error) {
	payload, err := m.payload()
	if err != nil {
		return nil, "", err
	}
	var headers definitions.Values
	if err := headers.UnmarshalJSON(m.Properties["headers"]); err != nil {
		return nil, "", fmt.Errorf("%w: headers: %w", catalog.ErrBadArgument, err)
	}
	annotations := [][]byte{
		sized(amqpSymbol, "x-exchange"), sized(amqpString, exchange), sized(amqpSymbol, "x-routing-key"), sized(amqpString, m.RoutingKey),
	}
	var application [][]byte
	for _, key := range headers.Keys() {
		switch value := scalar(headers[key]); {
		case value == nil:
			return nil, "", fmt.Errorf("%w: header %q must be a string, a number or a boolean", catalog.ErrBadArgument, key)
		case key == "x-exchange", key == "x-routing-key": // set above
		case strings.HasPrefix(key, "x-"):
			annotations = append(annotations, sized(amqpSymbol, key), value)
		default:
			application = append(application, sized(amqpString, key), value)
		}
	}
	encoded = slices.Concat(section(sectionAnnotations, compound(amqpMap, annotations)), section(sectionProperties, m.properties()))
	if len(application) > 0 {
		encoded = append(encoded, section(sectionApplicationProperties, compound(amqpMap, application))...)
	}
	return append(encoded, section(sectionData, sized(amqpBinary, payload))...), headers.Text("x-stream-filter-value"), nil
}

func (m *message) payload() (string, error) {
	if m.Payload != nil && m.Encoding == "string" {
		return *m.Payload, nil
	}
	if m.Payload != nil && m.Encoding == "base64" {
		if decoded, err := base64.StdEncoding.DecodeString(*m.Payload); err == nil {
			return string(decoded), nil
		}
	}
	return "", fmt.Errorf("%w: payload must be given, and match its payload_encoding, which is string or base64", catalog.ErrBadArgument)
}

// properties encodes the list of properties, in which the position tells the meaning.
func (m *message) properties() []byte {
	null := []byte{amqpNull}
	field := func(code byte, name string) []byte {
		if value := m.Properties.Text(name); value != "" {
			return sized(code, value)
		}
		return null
	}
	created := null
	if seconds, err := strconv.ParseUint(m.Properties.Text("timestamp"), 10, 53); err == nil {
		created = binary.BigEndian.AppendUint64([]byte{amqpTimestamp}, seconds*1000)
	}
	return compound(amqpList, [][]byte{
		field(amqpString, "message_id"), null, null, null, field(amqpString, "reply_to"), field(amqpString, "correlation_id"),
		field(amqpSymbol, "content_type"), field(amqpSymbol, "content_encoding"), null, created,
	})
}

// scalar encodes a JSON value. It returns nil for a list or an object.
func scalar(raw json.RawMessage) []byte {
	if n, err := strconv.ParseInt(string(raw), 10, 64); err == nil {
		return binary.BigEndian.AppendUint64([]byte{amqpLong}, uint64(n))
	}
	var value any
	if json.Unmarshal(raw, &value) != nil {
		return nil
	}
	switch value := value.(type) {
	case nil:
		return []byte{amqpNull}
	case string:
		return sized(amqpString, value)
	case float64:
		return binary.BigEndian.AppendUint64([]byte{amqpDouble}, math.Float64bits(value))
	case bool:
		if value {
			return []byte{amqpTrue}
		}
		return []byte{amqpFalse}
	}
	return nil
}

func section(code byte, value []byte) []byte { return append([]byte{0x00, 0x53, code}, value...) }

// sized encodes a binary, string or symbol: code, length, bytes.
func sized(code byte, text string) []byte {
	if len(text) <= math.MaxUint8 {
		return append([]byte{code, byte(len(text))}, text...)
	}
	return append(binary.BigEndian.AppendUint32([]byte{code | amqpWide}, uint32(len(text))), text...)
}

// compound encodes a list or map: code, size of the rest, number of items, items.
func compound(code byte, items [][]byte) []byte {
	content := bytes.Join(items, nil)
	head := binary.BigEndian.AppendUint32([]byte{code}, uint32(4+len(content)))
	return append(binary.BigEndian.AppendUint32(head, uint32(len(items))), content...)
}
