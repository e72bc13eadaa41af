package console

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"sync"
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
	Key        string      `json:"key,omitempty"`        // is stored as the key for all ports, unless it is empty
	BinaryKey  []byte      `json:"key_base64,omitempty"` // in place of Key
	// ID, if given, lets the node recognize the request when it comes again.
	ID string `json:"id,omitempty"`
}

// sentMax is how many IDs a node remembers. A repetition follows at once.
const sentMax = 256

// sentMessages keeps a node from storing one message twice. A browser repeats a request by itself, even a POST, if a
// connection that it has used before breaks without an answer. A session is valid on one node only, so memory is enough.
type sentMessages struct {
	mu     sync.Mutex // guards recent
	recent []sentMessage
}

type sentMessage struct {
	id      [sha256.Size]byte
	outcome func() error
}

// once calls send unless the user has used the ID before. Both requests then get the first one's outcome.
func (s *sentMessages) once(user, id string, send func() error) error {
	if id == "" {
		return send()
	}
	key := sha256.Sum256([]byte(user + "\x00" + id))
	s.mu.Lock()
	at := slices.IndexFunc(s.recent, func(m sentMessage) bool { return m.id == key })
	if at < 0 {
		s.recent = append(s.recent[max(len(s.recent)-sentMax+1, 0):], sentMessage{key, sync.OnceValue(send)})
		at = len(s.recent) - 1
	}
	outcome := s.recent[at].outcome
	s.mu.Unlock()
	return outcome()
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
	if key := admin.Exact(m.Key, m.BinaryKey); key != "" {
		encoded = amqp.AppendKey(nil, key)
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
	err = c.sent.once(r.User, m.ID, func() error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), publishTimeout) // a repetition may await the outcome
		defer cancel()
		r.Request = r.WithContext(ctx)
		if err := management.Append(r, c.server.Peers, stream, encoded, m.Filter); err != nil {
			return err
		}
		r.Record(catalog.AuditEntry{Class: catalog.RoutineEvent, Action: "published a message to stream", VHost: stream.VHost, Name: stream.Name, Details: fmt.Sprint(len(encoded), " bytes")})
		return nil
	})
	if err != nil {
		status, failure := admin.FailureOf(err)
		if status >= http.StatusInternalServerError {
			failure.Try = "look at the latest messages before you publish again, because this one may be stored all the same"
		}
		failure.Message = "the message is not confirmed: " + failure.Message
		return admin.Reply{Status: status, Body: failure}, nil
	}
	return nil, nil
}
