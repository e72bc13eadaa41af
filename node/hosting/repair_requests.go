package hosting

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// RepairGroup is the high byte of the methods that ServeRepair answers.
const RepairGroup = 4

// methodReadRange asks for chunks of a stream's log (segstore.Source):
//
//	request  stream u64 | from u64 | last u64 | max u32
//	answer   next u64 | chunks, head and data back to back
const methodReadRange uint16 = RepairGroup<<8 + 1

// rangeBytesMax bounds an answer. A single chunk may exceed it.
const rangeBytesMax = 4 << 20

// rangeTimeout bounds one read from one node. A repair as a whole has no deadline, because the next attempt
// would fetch its segment from the start, and so never finish on a slow link.
const rangeTimeout = 10 * time.Minute

// methodBoundaries asks where the segments of a stream's log begin:
//
//	request  stream u64
//	answer   for each, ascending: LSN u64 | offset u64 | digest u64
const methodBoundaries uint16 = RepairGroup<<8 + 2

// methodCloseSegment asks a leader to close the segment that holds an LSN. The answer is empty.
//
//	request  stream u64 | LSN u64
const methodCloseSegment uint16 = RepairGroup<<8 + 4

const boundaryBytes = 24

var errAnswer = errors.New("malformed answer")

// ServeRepair answers another node. An unknown method gives errors.ErrUnsupported.
func ServeRepair(replicas *replication.Node, method uint16, body []byte) ([]byte, error) {
	want, known := map[uint16]int{methodReadRange: 28, methodBoundaries: 8, methodCloseSegment: 16}[method]
	switch {
	case !known:
		return nil, errors.ErrUnsupported
	case len(body) != want:
		return nil, errors.New("malformed request")
	}
	be := binary.BigEndian
	r, ok := replicas.Replica(chunk.Incarnation(be.Uint64(body)))
	if !ok {
		return nil, errors.New("no replica of the stream on this node")
	}
	switch method {
	case methodCloseSegment:
		r.CloseSegment(chunk.LSN(be.Uint64(body[8:])))
		return nil, nil
	case methodBoundaries:
		return encodeBoundaries(r.Boundaries()), nil
	}
	most := int(min(be.Uint32(body[24:]), rangeBytesMax))
	chunks, next, err := r.ReadRange(chunk.LSN(be.Uint64(body[8:])), chunk.LSN(be.Uint64(body[16:])), most)
	return append(be.AppendUint64(nil, uint64(next)), chunks...), err
}

// holders is a segstore.Source that reads from the other nodes with a replica. It skips a
// node that lacks the chunks or is damaged too, and asks the last successful node first.
type holders struct {
	ask   func(ctx context.Context, to protocol.NodeID, method uint16, body []byte) ([]byte, error)
	nodes []protocol.NodeID
}

// ReadRange implements segstore.Source.
func (p *holders) ReadRange(ctx context.Context, stream chunk.Incarnation, from, last chunk.LSN, max int) ([]byte, chunk.LSN, error) {
	be := binary.BigEndian
	body := be.AppendUint64(nil, uint64(stream))
	body = be.AppendUint64(body, uint64(from))
	body = be.AppendUint64(body, uint64(last))
	body = be.AppendUint32(body, uint32(max))
	var problems []error
	for i, node := range p.nodes {
		reading, cancel := context.WithTimeout(ctx, rangeTimeout)
		answer, err := p.ask(reading, node, methodReadRange, body)
		cancel()
		if err == nil && len(answer) < 8 {
			err = fmt.Errorf("node %s: answer of %d bytes", node, len(answer))
		}
		if err != nil {
			problems = append(problems, err)
			continue
		}
		p.nodes[0], p.nodes[i] = p.nodes[i], p.nodes[0]
		return answer[8:], chunk.LSN(be.Uint64(answer)), nil
	}
	return nil, 0, errors.Join(problems...)
}

func (c *RepairConfig) holdersOf(stream *catalog.Stream) *holders {
	p := &holders{ask: c.Ask}
	for _, r := range stream.Replicas {
		if r.Node != c.Node {
			p.nodes = append(p.nodes, r.Node)
		}
	}
	return p
}

func encodeBoundaries(list []replication.Boundary) []byte {
	out := make([]byte, 0, boundaryBytes*len(list))
	for _, b := range list {
		out = binary.BigEndian.AppendUint64(out, uint64(b.LSN))
		out = binary.BigEndian.AppendUint64(out, uint64(b.Offset))
		out = binary.BigEndian.AppendUint64(out, uint64(b.Digest))
	}
	return out
}

func decodeBoundaries(b []byte) ([]replication.Boundary, error) {
	if len(b)%boundaryBytes != 0 {
		return nil, fmt.Errorf("%w: %d bytes", errAnswer, len(b))
	}
	be := binary.BigEndian
	list := make([]replication.Boundary, len(b)/boundaryBytes)
	for i := range list {
		at := b[i*boundaryBytes:]
		list[i] = replication.Boundary{
			LSN: chunk.LSN(be.Uint64(at)), Offset: chunk.Offset(be.Uint64(at[8:])), Digest: chunk.Digest(be.Uint64(at[16:])),
		}
		if i > 0 && list[i].LSN <= list[i-1].LSN {
			return nil, fmt.Errorf("%w: out of order", errAnswer)
		}
	}
	return list, nil
}
