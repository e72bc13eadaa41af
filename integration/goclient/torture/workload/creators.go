package workload

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/wire"
)

// The creators share a few names, and replace one at a time. An operation with an unknown result
// stays open for ever, so the history of a lasting name would soon allow anything.
const (
	namesInUse = 3
	nameEvery  = 8 * time.Second
)

// creator creates, deletes and looks up streams. It also deletes the streams with retired names.
func creator() behaviour {
	retired := 0
	return func(s *session) error {
		conn, err := s.dial(anyNode)
		for err == nil && s.pause() {
			if oldest := int(s.recorder.Now() / nameEvery); retired >= oldest {
				kinds := []history.Kind{history.Create, history.Delete, history.Lookup, history.Lookup}
				err = s.manage(conn, kinds[rand.N(len(kinds))], oldest+rand.N(namesInUse))
			} else if err = s.manage(conn, history.Delete, retired); err == nil {
				retired++
			}
		}
		return err
	}
}

// manage runs one operation on a numbered stream. It returns an error if the result is unknown.
func (s *session) manage(conn *client.Conn, kind history.Kind, number int) (err error) {
	op := s.begin(kind, "")
	refusal := wire.CodeStreamDoesNotExist
	op.Stream = fmt.Sprint(s.stream.Name, "-", number)
	switch kind {
	case history.Create:
		refusal = wire.CodeStreamAlreadyExists
		err = conn.Create(s.ctx, op.Stream, nil)
	case history.Delete:
		err = conn.Delete(s.ctx, op.Stream)
	default:
		_, err = conn.Leader(s.ctx, op.Stream)
	}
	if client.Code(err) == refusal {
		s.record(op, history.Fail, err)
	} else if s.end(op, err) != nil {
		return fmt.Errorf("%s %s: %w", kind, op.Stream, errNoAnswer)
	}
	s.progress(op)
	return nil
}
