package planner

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// The coordinator sends three kinds of request to the replicas of a node.
//
// A fence makes replicas refuse all epochs below a new one, and report the ends of their
// logs. An installation tells a replica that it leads. A handover makes a leader step down
// for another one. This file encodes those requests and their answers. Package election
// asks, and the node answers.
//
// The layouts are in replication/PROTOCOL.md, "Requests to replicas". Read FenceAnswer
// first, then the Encode functions; testdata has a golden body for each.

// FenceAnswer is a replica's report, or why there is none.
type FenceAnswer struct {
	Report protocol.Report
	Err    error
}

// The conditions of this package.
var (
	// ErrRequest reports malformed bytes from another node. It is the only error of the
	// Decode functions.
	ErrRequest = errors.New("fence: malformed request between nodes")
	// ErrVoid: the replica does not lead the epoch of an installation and will not
	// (A5). The stream gets a new epoch.
	ErrVoid = errors.New("assignment is void")
)

// Bounds of one request or answer.
const (
	// FrameStreams bounds the streams in one frame. FrameBytes bounds the size of a frame
	// with several streams. Larger batches are split.
	FrameStreams = 1024
	FrameBytes   = 8 << 20
	// reasonBytes bounds the text of an error.
	reasonBytes = 1024
)

// errFrameFull is the answer for a replica whose report fits the frame no more. The
// coordinator asks again.
var errFrameFull = errors.New("the answer is full; ask again")

// EncodeFences encodes requests to one node; at most FrameStreams.
func EncodeFences(requests []FenceRequest) ([]byte, error) {
	w := fieldWriter{}
	w.u32(uint32(len(requests)))
	for _, q := range requests {
		text, err := json.Marshal(q.Stream)
		if err != nil {
			return nil, fmt.Errorf("encode stream %q: %w", q.Stream.Name, err)
		}
		w.bytes(text)
	}
	return w.b, nil
}

// DecodeFences reverses EncodeFences.
func DecodeFences(b []byte) ([]FenceRequest, error) {
	r := fieldReader{fields.NewReader(b)}
	list := make([]FenceRequest, r.count(4))
	for i := range list {
		s := &catalog.Stream{}
		if text := r.bytes(); !r.Failed() && json.Unmarshal(text, s) != nil {
			r.Fail()
		}
		if !r.Failed() && (s.Incarnation == 0 || s.Epoch == 0 || len(s.Replicas) == 0) {
			r.Fail()
		}
		list[i].Stream = s
	}
	return list, r.end()
}

// EncodeFenceAnswers encodes one answer for each request. Reports beyond FrameBytes become
// errors, so that the coordinator asks again.
func EncodeFenceAnswers(answers []FenceAnswer) []byte {
	w := fieldWriter{}
	w.u32(uint32(len(answers)))
	for i := range answers {
		a := &answers[i]
		if a.Err == nil && i > 0 && len(w.b)+len(a.Report.Pending) > FrameBytes {
			w.outcome(errFrameFull)
			continue
		}
		w.outcome(a.Err)
		if a.Err == nil {
			w.report(&a.Report)
		}
	}
	return w.b
}

// DecodeFenceAnswers reverses EncodeFenceAnswers. Errors keep their text.
func DecodeFenceAnswers(b []byte) ([]FenceAnswer, error) {
	r := fieldReader{fields.NewReader(b)}
	list := make([]FenceAnswer, r.count(1))
	for i := range list {
		list[i].Err = r.outcome()
		if list[i].Err == nil {
			r.report(&list[i].Report)
		}
	}
	return list, r.end()
}

const (
	flagReportNonVoting = 1 << iota
	flagReportDamaged
)

func (w *fieldWriter) report(p *protocol.Report) {
	w.u64(uint64(p.Stream))
	w.u64(uint64(p.Epoch))
	w.name(p.Node)
	w.u64(uint64(p.Run))
	w.u64(uint64(p.Registration))
	w.tail(p.Tail)
	w.u64(uint64(p.Commit))
	w.u64(uint64(p.LogStart))
	w.flags(p.NonVoting, p.Damaged)
	w.tail(p.Mark)
	w.bytes(p.Pending)
}

func (r *fieldReader) report(p *protocol.Report) {
	p.Stream = chunk.Incarnation(r.U64())
	p.Epoch = chunk.Epoch(r.U64())
	p.Node = r.name()
	p.Run = protocol.RunID(r.U64())
	p.Registration = protocol.Registration(r.U64())
	p.Tail = r.tail()
	p.Commit = chunk.LSN(r.U64())
	p.LogStart = chunk.LSN(r.U64())
	f := r.flags(flagReportNonVoting | flagReportDamaged)
	p.NonVoting = f&flagReportNonVoting != 0
	p.Damaged = f&flagReportDamaged != 0
	p.Mark = r.tail()
	p.Pending = r.bytes()
}

// EncodeInstalls encodes installations on one node; at most FrameStreams.
func EncodeInstalls(list []Installation) []byte {
	w := fieldWriter{}
	w.u32(uint32(len(list)))
	for i := range list {
		a := &list[i]
		w.u64(uint64(a.Stream))
		w.u64(uint64(a.Epoch))
		w.name(a.Node)
		w.u64(uint64(a.Run))
		w.u64(uint64(a.Replicas.Version))
		w.u32(uint32(len(a.Replicas.Members)))
		for _, m := range a.Replicas.Members {
			w.name(m.Node)
			w.flags(m.Learner, m.NonVoting)
			w.u64(uint64(m.Registration))
		}
		w.u64(uint64(a.Inheritance.LogStart))
		w.u32(uint32(len(a.Inheritance.Pending)))
		for _, p := range a.Inheritance.Pending {
			w.bytes(p)
		}
	}
	return w.b
}

// InstallBytes estimates the encoded size of an installation.
func InstallBytes(i *Installation) int {
	n := 64 + 300*len(i.Replicas.Members)
	for _, p := range i.Inheritance.Pending {
		n += 4 + len(p)
	}
	return n
}

// DecodeInstalls reverses EncodeInstalls.
func DecodeInstalls(b []byte) ([]Installation, error) {
	r := fieldReader{fields.NewReader(b)}
	list := make([]Installation, r.count(53))
	for i := range list {
		a := &list[i]
		a.Stream = chunk.Incarnation(r.U64())
		a.Epoch = chunk.Epoch(r.U64())
		a.Node = r.name()
		a.Run = protocol.RunID(r.U64())
		a.Replicas.Version = protocol.ConfigVersion(r.U64())
		a.Replicas.Members = make([]protocol.Member, r.count(10))
		for k := range a.Replicas.Members {
			m := &a.Replicas.Members[k]
			m.Node = r.name()
			f := r.flags(flagMemberLearner | flagMemberNonVoting)
			m.Learner = f&flagMemberLearner != 0
			m.NonVoting = f&flagMemberNonVoting != 0
			m.Registration = protocol.Registration(r.U64())
		}
		a.Inheritance.LogStart = chunk.LSN(r.U64())
		if n := r.count(4); n > 0 {
			a.Inheritance.Pending = make([][]byte, n)
		}
		for k := range a.Inheritance.Pending {
			a.Inheritance.Pending[k] = r.bytes()
		}
	}
	return list, r.end()
}

const (
	flagMemberLearner = 1 << iota
	flagMemberNonVoting
)

// EncodeOutcomes encodes what became of each of many requests.
func EncodeOutcomes(errs []error) []byte {
	w := fieldWriter{}
	w.u32(uint32(len(errs)))
	for _, err := range errs {
		w.outcome(err)
	}
	return w.b
}

// DecodeOutcomes reverses EncodeOutcomes. An ErrVoid stays one, and other errors keep only
// their text.
func DecodeOutcomes(b []byte) ([]error, error) {
	r := fieldReader{fields.NewReader(b)}
	list := make([]error, r.count(1))
	for i := range list {
		list[i] = r.outcome()
	}
	return list, r.end()
}

// EncodeHandover encodes one handover.
func EncodeHandover(h Handover) []byte {
	w := fieldWriter{}
	w.u64(uint64(h.Stream))
	w.u64(uint64(h.Epoch))
	w.name(h.From)
	w.name(h.To)
	return w.b
}

// DecodeHandover reverses EncodeHandover.
func DecodeHandover(b []byte) (h Handover, err error) {
	r := fieldReader{fields.NewReader(b)}
	h.Stream = chunk.Incarnation(r.U64())
	h.Epoch = chunk.Epoch(r.U64())
	h.From = r.name()
	h.To = r.name()
	return h, r.end()
}

// Outcomes.
const (
	outcomeDone = iota
	outcomeVoid
	outcomeFailed
)

// answeredError is an error from another node.
type answeredError struct {
	text string
	void bool
}

func (e *answeredError) Error() string { return e.text }

func (e *answeredError) Is(target error) bool { return e.void && target == ErrVoid }

// fieldWriter appends fields.
type fieldWriter struct{ b []byte }

func (w *fieldWriter) u32(v uint32) { w.b = binary.BigEndian.AppendUint32(w.b, v) }
func (w *fieldWriter) u64(v uint64) { w.b = binary.BigEndian.AppendUint64(w.b, v) }

func (w *fieldWriter) bytes(p []byte) {
	w.u32(uint32(len(p)))
	w.b = append(w.b, p...)
}

// name writes a node's name, which has at most 255 bytes.
func (w *fieldWriter) name(n protocol.NodeID) {
	w.b = append(append(w.b, byte(len(n))), n...)
}

func (w *fieldWriter) tail(t chunk.Tail) {
	w.u64(uint64(t.Epoch))
	w.u64(uint64(t.LSN))
}

func (w *fieldWriter) flags(bits ...bool) {
	f := byte(0)
	for i, on := range bits {
		if on {
			f |= 1 << i
		}
	}
	w.b = append(w.b, f)
}

func (w *fieldWriter) outcome(err error) {
	switch {
	case err == nil:
		w.b = append(w.b, outcomeDone)
		return
	case errors.Is(err, ErrVoid):
		w.b = append(w.b, outcomeVoid)
	default:
		w.b = append(w.b, outcomeFailed)
	}
	text := err.Error()
	w.bytes([]byte(strings.ToValidUTF8(text[:min(len(text), reasonBytes)], "")))
}

// fieldReader reads what fieldWriter writes.
type fieldReader struct{ fields.Reader }

// count reads the number of items that follow, each of least bytes or more. It rejects a
// number that the remaining bytes can't hold.
func (r *fieldReader) count(least int) int {
	n := int(r.U32())
	if n > len(r.Rest())/least {
		r.Fail()
		return 0
	}
	return n
}

// bytes is nil if there are none.
func (r *fieldReader) bytes() []byte {
	if n := r.U32(); n > 0 {
		return r.Bytes(int(n))
	}
	return nil
}

func (r *fieldReader) name() protocol.NodeID { return protocol.NodeID(r.Short()) }

func (r *fieldReader) tail() chunk.Tail {
	return chunk.Tail{Epoch: chunk.Epoch(r.U64()), LSN: chunk.LSN(r.U64())}
}

func (r *fieldReader) flags(known byte) byte {
	f := r.U8()
	if f&^known != 0 {
		r.Fail()
	}
	return f
}

func (r *fieldReader) outcome() error {
	switch code := r.U8(); code {
	case outcomeDone:
		return nil
	case outcomeVoid, outcomeFailed:
		text := r.bytes()
		if len(text) > reasonBytes || !utf8.Valid(text) {
			r.Fail()
		}
		return &answeredError{string(text), code == outcomeVoid}
	}
	r.Fail()
	return ErrRequest
}

func (r *fieldReader) end() error {
	if !r.Done() {
		return ErrRequest
	}
	return nil
}
