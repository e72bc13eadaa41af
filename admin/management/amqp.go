package management

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire/amqp"
)

// message is the body of a publish call. Its properties are those of AMQP 0.9.1.
type message struct {
	RoutingKey string             `json:"routing_key"`
	Payload    *string            `json:"payload"`
	Encoding   string             `json:"payload_encoding"`
	Properties definitions.Values `json:"properties"`
}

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
	annotations := amqp.Map{amqp.Symbol("x-exchange"), exchange, amqp.Symbol("x-routing-key"), m.RoutingKey}
	var application amqp.Map
	for _, key := range headers.Keys() {
		switch value, ok := scalar(headers[key]); {
		case !ok:
			return nil, "", fmt.Errorf("%w: header %q must be a string, a number or a boolean", catalog.ErrBadArgument, key)
		case key == "x-exchange", key == "x-routing-key": // set above
		case strings.HasPrefix(key, "x-"):
			annotations = append(annotations, amqp.Symbol(key), value)
		default:
			application = append(application, key, value)
		}
	}
	encoded = amqp.AppendSection(nil, amqp.SectionAnnotations, annotations)
	encoded = amqp.AppendSection(encoded, amqp.SectionProperties, m.properties())
	if len(application) > 0 {
		encoded = amqp.AppendSection(encoded, amqp.SectionApplicationProperties, application)
	}
	return amqp.AppendData(encoded, []byte(payload)), headers.Text("x-stream-filter-value"), nil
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

// properties converts the properties that AMQP 1.0 has too.
func (m *message) properties() amqp.List {
	text := m.Properties.Text
	p := amqp.Properties{
		MessageID: orNil(text("message_id")), ReplyTo: orNil(text("reply_to")), CorrelationID: orNil(text("correlation_id")),
		ContentType: orNil(amqp.Symbol(text("content_type"))), ContentEncoding: orNil(amqp.Symbol(text("content_encoding"))),
	}
	if seconds, err := strconv.ParseUint(text("timestamp"), 10, 53); err == nil {
		p.CreationTime = amqp.Timestamp(seconds * 1000)
	}
	return p.List()
}

func orNil[T ~string](text T) any {
	if text == "" {
		return nil
	}
	return text
}

// scalar decodes a JSON value. ok is false for a list or an object.
func scalar(raw json.RawMessage) (value any, ok bool) {
	if n, err := strconv.ParseInt(string(raw), 10, 64); err == nil {
		return n, true
	}
	err := json.Unmarshal(raw, &value)
	switch value.(type) {
	case []any, map[string]any:
		return nil, false
	}
	return value, err == nil
}
