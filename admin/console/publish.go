package console

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/management"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire/amqp"
)

// publishTimeout bounds the wait for a majority.
const publishTimeout = 8 * time.Second

// NewMessage is a message that a person has typed.
type NewMessage struct {
	Body       string      `json:"body"`
	Properties [][2]string `json:"properties"` // keys and values
	Filter     string      `json:"filter"`
	Key        string      `json:"key,omitempty"` // is stored as the key for all ports, unless it is empty
}

// encode returns the bytes that millrace publish would send.
func (m *NewMessage) encode() ([]byte, error) {
	seen := map[string]bool{}
	for _, pair := range m.Properties {
		if pair[0] == "" || seen[pair[0]] {
			return nil, fmt.Errorf("%w: the key %q of a property is empty or repeated", catalog.ErrBadArgument, pair[0])
		}
		seen[pair[0]] = true
	}
	var encoded []byte
	if m.Key != "" {
		encoded = amqp.AppendKey(nil, m.Key)
	}
	return amqp.AppendData(amqp.AppendProperties(encoded, m.Properties), []byte(m.Body)), nil
}

// publish stores one message, and answers once it is committed.
func (c *Console) publish(r *admin.Request) (any, error) {
	stream, err := r.Stream()
	if err != nil {
		return nil, err
	}
	var m NewMessage
	if err := r.ReadJSON(&m); err != nil {
		return nil, err
	}
	encoded, err := m.encode()
	if err != nil {
		return nil, err
	}
	if most := int(c.parts.Config.Broker.FrameMax); most > 0 && len(encoded) > most {
		return nil, fmt.Errorf("%w: the message has %d bytes, and stream.frame_max is %d", catalog.ErrBadArgument, len(encoded), most)
	}
	ctx, cancel := context.WithTimeout(r.Context(), publishTimeout)
	defer cancel()
	r.Request = r.WithContext(ctx)
	if err := management.Append(r, c.server.Peers, stream, encoded, m.Filter); err != nil {
		status, failure := admin.FailureOf(err)
		if status >= http.StatusInternalServerError {
			failure.Try = "look at the latest messages before you publish again, because this one may be stored all the same"
		}
		failure.Message = "the message is not confirmed: " + failure.Message
		return admin.Reply{Status: status, Body: failure}, nil
	}
	r.Record(catalog.AuditEntry{Class: catalog.RoutineEvent, Action: "published a message to stream", VHost: stream.VHost, Name: stream.Name, Details: fmt.Sprint(len(encoded), " bytes")})
	return nil, nil
}
