package backup

import (
	"crypto/sha256"
	encoding "encoding/binary"
	"errors"

	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/segstore/chunk"
)

// The body of a fetch is a run of requests, and that of its answer has a result for each, in the same order.
// Numbers are big-endian.
//
//	         0             8       16      24       32     40
//	request | incarnation | known | epoch | anchor | next | length u8, vhost | length u8, name |
//
//	         0        1             9       17
//	result  | status | incarnation | epoch | length u32, point | length u32, chunks |

const (
	// FetchStreamsMax bounds the requests of one fetch.
	FetchStreamsMax = 1024
	// fetchBodyBytesMax fits that many requests with the longest names.
	fetchBodyBytesMax = FetchStreamsMax * (40 + 2*256)
)

var (
	be             = encoding.BigEndian
	errFetchFormat = errors.New("the fetch is malformed")
)

// FetchRequest asks for a stream's restore point, and for its first new chunks.
type FetchRequest struct {
	// VHost and Name select the stream if Incarnation is 0.
	Incarnation chunk.Incarnation
	VHost, Name string
	// Known is the PointDigest of the caller's last restore point.
	Known uint64
	// Next is the end of the caller's copy, and Anchor an offset in its last chunk. Epoch is the leader's epoch
	// in which the caller has last compared that chunk, or 0.
	Epoch        chunk.Epoch
	Anchor, Next chunk.Offset
}

// From returns where the chunks begin. A log loses no committed chunk within one epoch, so the caller needs its
// last chunk again only after an election.
func (q *FetchRequest) From(epoch chunk.Epoch, first chunk.Offset) chunk.Offset {
	if epoch != 0 && epoch == q.Epoch {
		return max(q.Next, first)
	}
	return max(q.Anchor, first)
}

// FetchStatus says what a FetchResult holds.
type FetchStatus uint8

// The statuses.
const (
	FetchLate      FetchStatus = iota // the leader has not answered in time
	FetchChanged                      // the result has a restore point, and maybe chunks
	FetchUnchanged                    // the caller has the restore point
	FetchNotLed                       // the stream has no leader
	// FetchAlone sends the caller to the calls for one stream. They explain a failure, and carry a large restore point.
	FetchAlone
)

// FetchResult answers a FetchRequest. Point and Chunks are each an encoded archive.Batch, or empty.
type FetchResult struct {
	Status        FetchStatus
	Incarnation   chunk.Incarnation
	Epoch         chunk.Epoch
	Point, Chunks []byte
}

// PointDigest identifies an encoded restore point.
func PointDigest(point []byte) uint64 {
	sum := sha256.Sum256(point)
	return be.Uint64(sum[:])
}

// EncodeFetchRequests returns the body of a fetch. Names have at most 255 bytes.
func EncodeFetchRequests(list []FetchRequest) (b []byte) {
	for _, q := range list {
		for _, n := range []uint64{uint64(q.Incarnation), q.Known, uint64(q.Epoch), uint64(q.Anchor), uint64(q.Next)} {
			b = be.AppendUint64(b, n)
		}
		b = append(append(b, byte(len(q.VHost))), q.VHost...)
		b = append(append(b, byte(len(q.Name))), q.Name...)
	}
	return b
}

func decodeFetchRequests(body []byte) (list []FetchRequest, _ error) {
	f := fields.NewReader(body)
	for f.More() && len(list) < FetchStreamsMax {
		list = append(list, FetchRequest{
			Incarnation: chunk.Incarnation(f.U64()), Known: f.U64(), Epoch: chunk.Epoch(f.U64()),
			Anchor: chunk.Offset(f.U64()), Next: chunk.Offset(f.U64()), VHost: f.Text(), Name: f.Text(),
		})
	}
	if !f.Done() {
		return nil, errFetchFormat
	}
	return list, nil
}

func encodeFetchResults(list []FetchResult) (b []byte) {
	for _, r := range list {
		b = append(b, byte(r.Status))
		b = be.AppendUint64(be.AppendUint64(b, uint64(r.Incarnation)), uint64(r.Epoch))
		b = append(be.AppendUint32(b, uint32(len(r.Point))), r.Point...)
		b = append(be.AppendUint32(b, uint32(len(r.Chunks))), r.Chunks...)
	}
	return b
}

// DecodeFetchResults reads the answer to count requests. The results share the body's memory.
func DecodeFetchResults(body []byte, count int) ([]FetchResult, error) {
	f := fields.NewReader(body)
	list := make([]FetchResult, count)
	for i := range list {
		list[i] = FetchResult{
			Status: FetchStatus(f.U8()), Incarnation: chunk.Incarnation(f.U64()), Epoch: chunk.Epoch(f.U64()),
			Point: f.Bytes(int(f.U32())), Chunks: f.Bytes(int(f.U32())),
		}
		f.Require(list[i].Status <= FetchAlone)
	}
	if !f.Done() {
		return nil, errFetchFormat
	}
	return list, nil
}
