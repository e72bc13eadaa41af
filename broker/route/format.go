package route

import (
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/internal/admission"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// Method identifies a request to another node. Numbers are big-endian. A text is a length byte
// followed by that many bytes.
type Method byte

const (
	// methodDeclare: stream u64, epoch u64, publisher u64, reference text. The sender chooses the
	// publisher's number, and never uses it twice on a link.
	methodDeclare Method = 1 + iota
	// methodPublish: publisher u64, number of accepted entries u32, a Publish frame. It may join
	// several of the client's frames. The answer comes when the entries are committed.
	methodPublish
	// methodClose: publishers, u64 each.
	methodClose
	// methodSequence and methodOffset: stream u64, epoch u64, reference text.
	// Answer: known u8 (0 or 1), value u64.
	methodSequence
	methodOffset
	// methodStore, for each offset: stream u64, epoch u64, since u64, value u64, reference text.
	// Answer, for each stream that took an offset: stream u64, epoch u64, position u64.
	methodStore
	// methodBounds: stream u64. Answer: the three fields of Bounds, i64 each.
	methodBounds
	// methodResolve: stream u64, segstore.SpecKind u8, offset or time u64.
	// Answer: the offset at which a reader would start, u64.
	methodResolve
	// methodCount: user text, virtual host text. Answer: the three fields of admission.QuotaCounts, u64 each.
	methodCount
	// methodInUse has the layout of methodSequence. known says whether a publisher holds the
	// reference, and the value is 0. A node without this method answers statusMalformed.
	methodInUse
	// methodStoreLate: stream u64, epoch u64, and for each offset: since u64, age u64, cleared epoch
	// u64, value u64, reference text. Answer: verdict u8, clock u64, and the index of each overtaken
	// offset, u32 and ascending. See tracking.Parcel and tracking.Receipt.
	methodStoreLate
)

// declaration is the body of methodDeclare.
type declaration struct {
	stream    chunk.Incarnation
	epoch     chunk.Epoch
	publisher uint64
	reference string
}

func (d *declaration) append(body []byte) []byte {
	return appendText(appendU64(body, uint64(d.stream), uint64(d.epoch), d.publisher), d.reference)
}

func decodeDeclaration(body []byte) (d declaration, err error) {
	r := requestReader{rest: body}
	d.stream, d.epoch = chunk.Incarnation(r.u64()), chunk.Epoch(r.u64())
	d.publisher, d.reference = r.u64(), r.text()
	return d, r.end()
}

// question asks a leader about a reference.
type question struct {
	stream    chunk.Incarnation
	epoch     chunk.Epoch
	reference string
}

func (q *question) append(body []byte) []byte {
	return appendText(appendU64(body, uint64(q.stream), uint64(q.epoch)), q.reference)
}

func decodeQuestion(body []byte) (q question, err error) {
	r := requestReader{rest: body}
	q.stream, q.epoch, q.reference = chunk.Incarnation(r.u64()), chunk.Epoch(r.u64()), r.text()
	return q, r.end()
}

// appendKnown encodes the answer to a question.
func appendKnown(body []byte, value uint64, known bool) []byte {
	if !known {
		return appendU64(append(body, 0), 0)
	}
	return appendU64(append(body, 1), value)
}

func decodeKnown(body []byte) (value uint64, known bool, err error) {
	r := requestReader{rest: body}
	flag := r.u8()
	value = r.u64()
	if flag > 1 || flag == 0 && value != 0 {
		r.failed = true
	}
	return value, flag == 1, r.end()
}

// publishHead is the length of methodPublish's body before the frame.
const publishHead = 8 + 4

func appendPublish(body []byte, publisher uint64, entries int, frame []byte) []byte {
	body = appendU64(body, publisher)
	body = binary.BigEndian.AppendUint32(body, uint32(entries))
	return append(body, frame...)
}

func decodePublish(body []byte) (publisher uint64, entries int, frame []byte, err error) {
	r := requestReader{rest: body}
	publisher, entries = r.u64(), int(r.u32())
	if r.failed || entries == 0 {
		return 0, 0, nil, errMalformedRequest
	}
	return publisher, entries, r.rest, nil
}

func decodeClosed(body []byte) (publishers []uint64, err error) {
	r := requestReader{rest: body}
	for len(r.rest) > 0 && !r.failed {
		publishers = append(publishers, r.u64())
	}
	return publishers, r.end()
}

// stored is one offset in methodStore. Only the leader of its epoch takes it. Otherwise a delayed
// offset could overwrite one that the client has since stored with a newer leader.
type stored struct {
	stream    chunk.Incarnation
	epoch     chunk.Epoch
	since     uint64 // see replication.Origin
	offset    chunk.Offset
	reference string
}

func (s *stored) append(body []byte) []byte {
	return appendText(appendU64(body, uint64(s.stream), uint64(s.epoch), s.since, uint64(s.offset)), s.reference)
}

func decodeStored(body []byte) (list []stored, err error) {
	r := requestReader{rest: body}
	for len(r.rest) > 0 && !r.failed {
		list = append(list, stored{chunk.Incarnation(r.u64()), chunk.Epoch(r.u64()), r.u64(), chunk.Offset(r.u64()), r.text()})
	}
	return list, r.end()
}

// storeReceipt is one stream in the answer to methodStore. position is that of the request's last
// store. It dates the stores that are resent before all nodes run release 0.3.
type storeReceipt struct {
	stream   chunk.Incarnation
	epoch    chunk.Epoch
	position uint64
}

func (p *storeReceipt) append(body []byte) []byte {
	return appendU64(body, uint64(p.stream), uint64(p.epoch), p.position)
}

// decodePositions returns the position of each stream in a list of storeReceipts, or nil if the
// list is malformed.
func decodePositions(body []byte) map[chunk.Incarnation]uint64 {
	r, positions := requestReader{rest: body}, map[chunk.Incarnation]uint64{}
	for len(r.rest) > 0 && !r.failed {
		p := storeReceipt{chunk.Incarnation(r.u64()), chunk.Epoch(r.u64()), r.u64()}
		positions[p.stream] = p.position
	}
	if r.end() != nil {
		return nil
	}
	return positions
}

func appendLate(body []byte, p *tracking.Parcel) []byte {
	body = appendU64(body, uint64(p.Stream), uint64(p.To.Epoch))
	for _, h := range p.Stores {
		body = appendText(appendU64(body, h.Since, uint64(h.Age), uint64(h.Cleared), uint64(h.Offset)), h.Ref)
	}
	return body
}

func decodeLate(body []byte) (p tracking.Parcel, err error) {
	r := requestReader{rest: body}
	p.Stream, p.To.Epoch, p.Late = chunk.Incarnation(r.u64()), chunk.Epoch(r.u64()), true
	for len(r.rest) > 0 && !r.failed {
		h := tracking.Held{Since: r.u64(), Age: tracking.Nanos(r.u64()), Cleared: chunk.Epoch(r.u64()), Offset: chunk.Offset(r.u64()), Ref: r.text()}
		r.failed = r.failed || h.Age < 0 || h.Ref == ""
		p.Stores = append(p.Stores, h)
	}
	return p, r.end()
}

func appendLateReceipt(body []byte, receipt tracking.Receipt) []byte {
	body = appendU64(append(body, byte(receipt.Verdict)), receipt.Clock)
	for _, i := range receipt.Overtaken {
		body = binary.BigEndian.AppendUint32(body, uint32(i))
	}
	return body
}

func decodeLateReceipt(body []byte) (receipt tracking.Receipt, err error) {
	r := requestReader{rest: body}
	receipt.Verdict, receipt.Clock = tracking.Verdict(r.u8()), r.u64()
	for len(r.rest) > 0 && !r.failed {
		receipt.Overtaken = append(receipt.Overtaken, int(r.u32()))
	}
	r.failed = r.failed || receipt.Verdict > tracking.Unanswered || !slices.IsSorted(receipt.Overtaken)
	return receipt, r.end()
}

func (e Bounds) append(body []byte) []byte {
	return appendU64(body, uint64(e.First), uint64(e.Last), uint64(e.Next))
}

func decodeBounds(body []byte) (Bounds, error) {
	r := requestReader{rest: body}
	e := Bounds{int64(r.u64()), int64(r.u64()), int64(r.u64())}
	return e, r.end()
}

// resolution is the body of methodResolve.
type resolution struct {
	stream chunk.Incarnation
	spec   segstore.Spec
}

func (p *resolution) append(body []byte) []byte {
	body = append(appendU64(body, uint64(p.stream)), byte(p.spec.Kind))
	value := uint64(p.spec.Offset)
	if p.spec.Kind == segstore.AtTimestamp {
		value = uint64(p.spec.Timestamp)
	}
	return appendU64(body, value)
}

func decodeResolution(body []byte) (p resolution, err error) {
	r := requestReader{rest: body}
	p.stream, p.spec.Kind = chunk.Incarnation(r.u64()), segstore.SpecKind(r.u8())
	switch value := r.u64(); p.spec.Kind {
	case segstore.AtTimestamp:
		p.spec.Timestamp = chunk.Timestamp(value)
	case segstore.AtOffset:
		p.spec.Offset = chunk.Offset(value)
	case segstore.First, segstore.Last, segstore.Next:
		r.failed = r.failed || value != 0
	default:
		r.failed = true
	}
	return p, r.end()
}

func appendCounted(body []byte, user, vhost string) []byte {
	return appendText(appendText(body, user), vhost)
}

func decodeCounted(body []byte) (user, vhost string, err error) {
	r := requestReader{rest: body}
	user, vhost = r.text(), r.text()
	return user, vhost, r.end()
}

func appendCounts(body []byte, c admission.QuotaCounts) []byte {
	return appendU64(body, uint64(max(c.Connections, 0)), uint64(max(c.Channels, 0)), uint64(max(c.InVHost, 0)))
}

func decodeCounts(body []byte) (admission.QuotaCounts, error) {
	r := requestReader{rest: body}
	c := admission.QuotaCounts{Connections: int64(r.u64()), Channels: int64(r.u64()), InVHost: int64(r.u64())}
	if err := r.end(); err != nil || min(c.Connections, c.Channels, c.InVHost) < 0 {
		return admission.QuotaCounts{}, errMalformedRequest
	}
	return c, nil
}

func appendU64(body []byte, values ...uint64) []byte {
	for _, v := range values {
		body = binary.BigEndian.AppendUint64(body, v)
	}
	return body
}

// decodeU64 decodes a body that is a single number.
func decodeU64(body []byte) (uint64, error) {
	r := requestReader{rest: body}
	value := r.u64()
	return value, r.end()
}

func appendText(body []byte, text string) []byte {
	return append(append(body, byte(len(text))), text...)
}

// requestReader reads the fields of a body. Once a field is missing, all further ones are zero.
type requestReader struct {
	rest   []byte
	failed bool
}

func (r *requestReader) take(n int) []byte {
	if r.failed || len(r.rest) < n {
		r.failed = true
		return nil
	}
	field := r.rest[:n]
	r.rest = r.rest[n:]
	return field
}

func (r *requestReader) u8() (v byte) {
	if field := r.take(1); field != nil {
		v = field[0]
	}
	return v
}

func (r *requestReader) u32() (v uint32) {
	if field := r.take(4); field != nil {
		v = binary.BigEndian.Uint32(field)
	}
	return v
}

func (r *requestReader) u64() (v uint64) {
	if field := r.take(8); field != nil {
		v = binary.BigEndian.Uint64(field)
	}
	return v
}

func (r *requestReader) text() string { return string(r.take(int(r.u8()))) }

// end fails if a field was missing or bytes are left over.
func (r *requestReader) end() error {
	if r.failed || len(r.rest) > 0 {
		return errMalformedRequest
	}
	return nil
}
