package route

import (
	"context"
	"errors"

	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/recordtime"
)

// FindTime asks a replica for the first record whose own timestamp reaches a time. Only nodes from
// catalog.Release011 on know the request.
//
// It fails with ErrUnavailable after searchWait. The replica keeps what it has indexed, so a repetition gets further.
func (t *Target) FindTime(q segstore.TimeQuery) (_ recordtime.Record, found bool, _ error) {
	if t.peer == nil {
		return t.router.findTime(t.replica, q)
	}
	body, err := t.peer.call(t.waiter, methodFindTime, appendTimeQuery(nil, t.Stream.Incarnation, q))
	if err != nil {
		return recordtime.Record{}, false, err
	}
	return decodeFoundRecord(body)
}

func (s *Server) findTime(body []byte, reply replyFunc) {
	stream, q, err := decodeTimeQuery(body)
	s.asReplica(stream, err, reply, func(replica Replica) {
		record, found, err := s.router.findTime(replica, q)
		reply.with(appendFoundRecord(nil, record, found), err)
	})
}

// findTime calls every failure temporary, because a repair or another leader may end even that of a damaged log.
func (r *Router) findTime(replica Replica, q segstore.TimeQuery) (_ recordtime.Record, found bool, _ error) {
	ctx, cancel := context.WithTimeout(r.context, searchWait)
	defer cancel()
	record, found, err := replica.FindTime(ctx, q)
	if err != nil {
		err = errors.Join(ErrUnavailable, err)
	}
	return record, found, err
}

func appendTimeQuery(body []byte, stream chunk.Incarnation, q segstore.TimeQuery) []byte {
	return appendU64(body, uint64(stream), uint64(q.From), uint64(q.Until), uint64(q.Time))
}

func decodeTimeQuery(body []byte) (stream chunk.Incarnation, q segstore.TimeQuery, _ error) {
	r := fields.NewReader(body)
	stream = chunk.Incarnation(r.U64())
	q.From = chunk.Offset(r.U64())
	q.Until = chunk.Offset(r.U64())
	q.Time = chunk.Timestamp(r.U64())
	return stream, q, endOf(&r)
}

func appendFoundRecord(body []byte, record recordtime.Record, found bool) []byte {
	if !found {
		return body
	}
	return appendU64(body, uint64(record.Offset), uint64(record.Time))
}

func decodeFoundRecord(body []byte) (record recordtime.Record, found bool, _ error) {
	if len(body) == 0 {
		return record, false, nil
	}
	r := fields.NewReader(body)
	record.Offset = chunk.Offset(r.U64())
	record.Time = chunk.Timestamp(r.U64())
	return record, true, endOf(&r)
}
