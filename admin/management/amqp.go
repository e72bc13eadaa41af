package management

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire/convert"
)

// message is the body of a publish call. Its properties are those of AMQP 0.9.1.
type message struct {
	RoutingKey string             `json:"routing_key"`
	Payload    *string            `json:"payload"`
	Encoding   string             `json:"payload_encoding"`
	Properties definitions.Values `json:"properties"`
}

// A convertedMessage message is as the AMQP port would store it.
type convertedMessage struct {
	encoded []byte
	filter  string
	copies  []string // its further routing keys
}

func (m *message) convert(exchange string, r *admin.Request) (convertedMessage, error) {
	payload, err := m.payload()
	if err != nil {
		return convertedMessage{}, err
	}
	p, err := convert.PropertiesOf(m.givenProperties())
	if err == nil && p.UserID != nil && !r.Identity.MayPublishAs(r.View, string(p.UserID)) {
		err = fmt.Errorf("property user_id is %q, but the user is %q", p.UserID, r.Identity.Name)
	}
	copies, errCopies := convert.CopyKeys(p.Headers)
	if err := cmp.Or(err, errCopies); err != nil {
		return convertedMessage{}, fmt.Errorf("%w: %w", catalog.ErrBadArgument, err)
	}
	encoded := convert.Append(nil, []byte(exchange), []byte(m.RoutingKey), &p, []byte(payload))
	return convertedMessage{encoded, string(convert.FilterValue(p.Headers)), copies}, nil
}

// givenProperties leaves out the empty fields of a form, and takes a list of pairs for the headers.
func (m *message) givenProperties() definitions.Values {
	given := maps.Clone(m.Properties)
	maps.DeleteFunc(given, func(name string, _ json.RawMessage) bool { return m.Properties.Text(name) == "" })
	var headers definitions.Values
	if headers.UnmarshalJSON(given["headers"]) == nil && headers != nil {
		given["headers"], _ = json.Marshal(headers) // they were JSON
	}
	return given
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
