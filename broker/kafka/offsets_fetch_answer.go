package kafka

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/admission"
)

// answerOffsets writes the answer to an OffsetFetch in pieces. kmsg would copy its metadata several times.
func (o *output) answerOffsets(correlation int32, a *kmsg.OffsetFetchResponse, reservation *admission.Reservation) error {
	o.socket.Resume()
	size := 0
	e := &encoder{flexible: a.IsFlexible(), buf: appendAnswerHeader(o.socket.Buf, correlation, a.IsFlexible())}
	head := len(e.buf)
	measure := func() error {
		size += len(e.buf) - head
		e.buf = e.buf[:head]
		return nil
	}
	_ = encodeOffsets(e, a, measure) // that never fails
	binary.BigEndian.PutUint32(e.buf, uint32(head-4+size))
	return encodeOffsets(e, a, func() error {
		o.socket.Buf = e.buf
		err := o.socket.Flush()
		e.buf = o.socket.Buf
		reservation.Progress()
		return err
	})
}

// encodeOffsets calls flush after each piece, and at the end. It reads a.Groups in all versions. Those before 8 have one
// group, without a length, a name and tags.
//
//	from version 3: throttle i32 │ groups: name │ topics │ from version 2: error i16
//	topics: name │ partitions: number i32 │ offset i64 │ from version 5: leader epoch i32 │ metadata │ error i16
func encodeOffsets(e *encoder, a *kmsg.OffsetFetchResponse, flush func() error) error {
	if a.Version >= 3 {
		e.int32(0)
	}
	listsGroups := a.Version >= 8
	if listsGroups {
		e.length(len(a.Groups))
	}
	for _, g := range a.Groups {
		if listsGroups {
			e.text(g.Group)
		}
		if err := encodeFetchedTopics(e, g.Topics, a.Version, flush); err != nil {
			return err
		}
		if a.Version >= 2 {
			e.int16(g.ErrorCode)
		}
		if listsGroups {
			e.tags()
		}
	}
	e.tags()
	return flush()
}

func encodeFetchedTopics(e *encoder, topics []fetchedTopic, version int16, flush func() error) error {
	e.length(len(topics))
	for _, t := range topics {
		e.text(t.Topic)
		e.length(len(t.Partitions))
		for _, p := range t.Partitions {
			e.int32(p.Partition)
			e.int64(p.Offset)
			if version >= 5 {
				e.int32(p.LeaderEpoch)
			}
			e.text(*p.Metadata)
			e.int16(p.ErrorCode)
			e.tags()
			if len(e.buf) < answerPieceBytes {
				continue
			}
			if err := flush(); err != nil {
				return err
			}
		}
		e.tags()
	}
	return nil
}
