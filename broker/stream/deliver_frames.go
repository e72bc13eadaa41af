package stream

import (
	"hash/crc32"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

const (
	// copiedBytesMax is the size up to which copying a chunk is cheaper than another I/O vector.
	copiedBytesMax = 4 << 10
	// builtBytesMax bounds a frame that is built from several runs. An entry has at least 4 bytes, so their
	// number fits the header's 16 bits.
	builtBytesMax = 64 << 10
	// builtSpanMax is how much newer than its frame's timestamp a message may be, in milliseconds.
	builtSpanMax = 100
	// frameOverhead is the most that a Deliver frame has beside its entries.
	frameOverhead = wire.DeliverV2HeadSize + chunk.ClientHeaderLength
)

// entryRun is some adjacent entries of a stored chunk, or all of them.
type entryRun struct {
	stored  *chunk.Header
	first   chunk.Offset
	entries uint16
	records uint32
	data    []byte
}

// framer writes the Deliver frames of one turn. A frame is either a stored chunk, or is built from adjacent
// runs under a new header: whole chunks that are coalesced, or the matches of an expression.
type framer struct {
	socket      *output
	client      *broker.Client
	sub         *subscription
	version2    bool
	unshared    bool // see handshake.unshared
	credit      int  // that is left
	messagesMax int  // of a frame that spans several stored chunks

	// The frame that is being built ends the socket's Buf. Its headers are blank until finish.
	building        bool
	frameAt, dataAt int
	header          chunk.Header
	newest          chunk.Header // of the stored chunk that its last run is from
}

// canSend reports whether more may fit. The frame that took the last credit can still grow.
func (f *framer) canSend() bool { return f.credit > 0 || f.building }

// extend adds a run to the frame that is being built, if it fits there.
func (f *framer) extend(r *entryRun) bool {
	h := &f.header
	if !f.building || r.first != h.Next() || len(f.socket.Buf)-f.frameAt+len(r.data) > f.sub.builtBytesMax {
		return false
	}
	if r.stored.BaseOffset != f.newest.BaseOffset {
		span := r.stored.Timestamp - h.Timestamp
		if span < 0 || span > builtSpanMax || int(h.Records)+int(r.stored.Records) > f.messagesMax {
			return false
		}
		f.newest = *r.stored
	}
	h.Entries += r.entries
	h.Records += r.records
	f.socket.Buf = append(f.socket.Buf, r.data...)
	return true
}

// begin spends a credit on a frame that later runs may extend.
func (f *framer) begin(r *entryRun) {
	f.reserveHeaders(r)
	f.building = true
	f.socket.Buf = append(f.socket.Buf, r.data...)
}

// finish completes the frame that is being built, if there is one.
func (f *framer) finish() {
	if f.building {
		f.building = false
		f.fillHeaders(f.socket.Buf[f.dataAt:])
	}
}

// sendAlone spends a credit on a frame with one run, and writes it without a copy.
func (f *framer) sendAlone(r *entryRun) error {
	f.reserveHeaders(r)
	f.fillHeaders(r.data)
	return f.sendNow(r.data)
}

func (f *framer) reserveHeaders(r *entryRun) {
	f.finish()
	f.credit--
	f.newest = *r.stored
	f.header = chunk.Header{BaseOffset: r.first, Entries: r.entries, Records: r.records, Timestamp: r.stored.Timestamp, Epoch: r.stored.Epoch}
	size := wire.DeliverV1HeadSize + chunk.ClientHeaderLength
	if f.version2 {
		size = frameOverhead
	}
	f.frameAt = len(f.socket.Buf)
	f.dataAt = f.frameAt + size
	f.socket.Buf = append(f.socket.Buf, make([]byte, size)...)
}

func (f *framer) fillHeaders(data []byte) {
	h := &f.header
	h.DataLength = uint32(len(data))
	h.DataCRC = crc32.ChecksumIEEE(data)
	f.appendHead(f.socket.Buf[:f.frameAt], h, &f.newest) // in place
	h.PutClient(chunk.ClientHeaderOf(f.socket.Buf[:f.dataAt]))
	f.count(h)
}

// appendHead appends what precedes the chunk h in its frame. newest is the stored chunk that has its last message.
func (f *framer) appendHead(buf []byte, h, newest *chunk.Header) []byte {
	size := chunk.ClientHeaderLength + int(h.DataLength)
	if f.version2 {
		return wire.AppendDeliverV2(buf, f.sub.id, uint64(f.sub.committedChunk(newest)), size)
	}
	return wire.AppendDeliverV1(buf, f.sub.id, size)
}

func (f *framer) count(h *chunk.Header) {
	f.sub.rate.sent(h.Records)
	f.sub.consumed.Add(uint64(h.Records))
	f.sub.last.Store(int64(h.Next()) - 1)
	f.client.CountDeliveries(f.sub.use.stream.Incarnation, cursor.Counts{Messages: uint64(h.Records)})
}

// sendStored spends a credit on a frame with a chunk's bytes as they are stored, and releases the view. The frame
// may exceed the negotiated limit: clients accept it, as they do from RabbitMQ.
func (f *framer) sendStored(view *segstore.View) error {
	if view.Header.Has(chunk.FlagThinned) {
		panic("stream: a client would take the messages of a thinned chunk for those of other offsets")
	}
	f.finish()
	f.credit--
	f.count(&view.Header)
	f.socket.Buf = f.appendHead(f.socket.Buf, &view.Header, &view.Header)
	if file, position, length, ok := view.Section(); ok {
		defer view.Release()
		if err := f.socket.Flush(); err != nil {
			return err
		}
		return f.socket.SendFile(file, position, length)
	}
	header, data := view.Delivery()
	f.socket.Buf = append(f.socket.Buf, header...)
	switch {
	case f.socket.Reserved() && len(data) > admission.TightBytes:
		defer view.Release()
		return f.sendNow(data)
	// Without a copy, the whole block or chunk that contains the data would stay in memory.
	case len(data) <= copiedBytesMax, f.unshared, f.socket.Tight():
		f.socket.Buf = append(f.socket.Buf, data...)
		view.Release()
	default:
		f.socket.referTo(data, view)
	}
	return nil
}

// sendNow writes data whose memory is reserved only for this turn.
func (f *framer) sendNow(data []byte) error {
	if err := f.socket.Send(data); err != nil {
		return err
	}
	return f.socket.Flush()
}
