package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"

	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// damaged reports a segment for repair. It is called once for each segment in which a read or the scrub finds
// damage.
func (s *storage) damaged(l *segstore.Log, d *segstore.DamageError) {
	s.repairer.Damaged(l.Incarnation())
	s.log.Error("a log is damaged", "stream", l.Incarnation().String(), "error", d, "try", "millrace replica repair STREAM")
}

// methodProgress lets nodes of older versions ask how far a replica is:
//
//	request  stream u64
//	answer   committed LSN u64 | next offset u64 | bytes on disk u64 | damaged segments u64
const methodProgress uint16 = groupRepair<<8 + 3

// serveRepair answers the requests that replicas send each other.
func (s *storage) serveRepair(_ context.Context, method uint16, body []byte) ([]byte, error) {
	switch {
	case method != methodProgress:
		return hosting.ServeRepair(s.replicas, method, body)
	case len(body) != 8:
		return nil, errors.New("malformed request")
	}
	stream := chunk.Incarnation(binary.BigEndian.Uint64(body))
	f, err := s.localReplicas().Stats(stream)
	if err := cmp.Or(err, s.stopped.Reason(stream)); err != nil { // the peer must not count on a stopped replica
		return nil, err
	}
	return binary.Append(nil, binary.BigEndian, []uint64{f.CommittedLSN, f.NextOffset, f.Bytes.Disk, uint64(f.DamagedSegments)})
}
