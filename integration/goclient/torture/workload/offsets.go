package workload

import (
	"context"
	"math/rand/v2"
	"sync/atomic"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/wire"
)

// rising returns a source of the values 1, 2, 3 and so on.
func rising() func() uint64 {
	var last atomic.Uint64
	return func() uint64 { return last.Add(1) }
}

// scattered returns a source of unique values that often fall. The broker writes a lower offset at
// once, which gives compaction work to do.
func scattered() func() uint64 {
	next := rising()
	return func() uint64 { return next() + rand.Uint64N(3)*1e9 }
}

func offsetWriter(reference string, to target, values func() uint64) behaviour {
	return func(s *session) error {
		conn, err := s.dial(to)
		if err != nil {
			return err
		}
		return s.writeOffsets(reference, values,
			func(value uint64) error { return conn.StoreOffset(reference, s.stream.Name, value) },
			func() (uint64, error) { return queryOffset(conn, reference, s.stream.Name) })
	}
}

// writeOffsets queries before each store to see a loss, and after it to see that it has arrived.
func (s *session) writeOffsets(reference string, values func() uint64, store func(uint64) error, query func() (uint64, error)) error {
	for s.pause() {
		if err := s.ask(history.Query, reference, query); err != nil {
			return err
		}
		op := s.begin(history.Store, reference)
		op.Value = values()
		s.record(op, history.Unknown, store(op.Value))
		if err := s.ask(history.Query, reference, query); err != nil {
			return err
		}
		s.progress(op)
	}
	return nil
}

// ask runs a query and records it.
func (s *session) ask(kind history.Kind, reference string, query func() (uint64, error)) (err error) {
	op := s.begin(kind, reference)
	op.Value, err = query()
	return s.end(op, err)
}

func queryOffset(conn *client.Conn, reference, stream string) (uint64, error) {
	value, err := conn.QueryOffset(context.Background(), reference, stream)
	if client.Code(err) == wire.CodeNoOffset {
		return 0, nil
	}
	return value, err
}
