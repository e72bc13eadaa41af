package history

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"sort"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

const (
	// silenceMax is how long the store may take to answer a reader, or to send more bytes.
	silenceMax = 5 * time.Second
	// headGrowth is the number of bytes by which a chunk may exceed its record.
	headGrowth = 128
	// bufferBytes are read from the store at once.
	bufferBytes = 32 << 10
)

var (
	errDamaged = saving.ErrDamaged
	errSilent  = errors.New("the store does not answer in time")
)

// load turns a byte range of a part into blocks for the cache. It begins at the last known seek point (the
// position of a chunk's record) before the wanted chunk. It checks and drops the chunks between them, and
// notes seek points for later loads.
type load struct {
	cache *cache
	part  *part
	want  wantedChunk
	bytes int64 // from the wanted chunk on
	end   int64 // of the range that it asks for

	at      seekPoint // of the next record
	filling *block    // has the chunks before at that are not in the cache yet; or nil
	filled  int
	trailer []byte

	err error // guarded by the cache's lock; set when the load has ended
}

// start begins the part's next load. The caller holds the lock.
func (c *cache) start(p *part, w wantedChunk, bytes int64) {
	later := sort.Search(len(p.seekPoints), func(i int) bool { return p.seekPoints[i].offset > w.from && p.seekPoints[i].before >= w.since })
	l := &load{cache: c, part: p, want: w, bytes: bytes, at: p.seekPoints[later-1]}
	latest := p.Size // the wanted chunk does not begin after it
	switch {
	case w.since == 0 && l.at.offset == w.from:
		latest = l.at.Position
	case later < len(p.seekPoints):
		latest = p.seekPoints[later].Position
	}
	l.end = latest + bytes
	if l.end+bytes/4 > p.Size {
		l.end = p.Size
	}
	for _, b := range p.blocks {
		if b.start >= latest && b.from > w.from && b.before >= w.since {
			l.end = min(l.end, b.start)
		}
	}
	p.loading = l
	go l.run()
}

func (l *load) run() {
	c := l.cache
	p := l.part
	err := enter(c.context, c.requests)
	if err == nil {
		d := &download{
			context: c.context, folder: p.index.folder, key: p.Key(), received: &c.received,
			position: l.at.Position, end: l.at.Position, wanted: l.end,
		}
		err = l.read(d)
		l.publish()
		d.close(l.bytes / 4)
		<-c.requests
	}
	if _, bad := errors.AsType[*archive.FormatError](err); bad {
		err = fmt.Errorf("%w: %s: %w", errDamaged, p.Key(), err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p.loading = nil
	if err != nil {
		l.err = &rangeError{p.Range(), err}
		p.index.quietUntil = time.Now().Add(quietFor)
	}
	if errors.Is(err, objects.ErrNotFound) {
		p.forget()
	}
	p.changed.Announce()
}

func (l *load) bad(format string, args ...any) error {
	return &archive.FormatError{Position: l.at.Position, Reason: fmt.Sprintf(format, args...)}
}

func (l *load) begin(d *download) error {
	var start [archive.BeginBytes]byte
	if err := d.read(start[:]); err != nil {
		return err
	}
	stream, first, at, err := archive.Begin(start[:])
	if err == nil && (stream != l.part.Stream || first != l.part.First) {
		return l.bad("it has the content of another key")
	}
	l.at.RecordStart = at
	return err
}

func (l *load) read(d *download) error {
	if l.at.Position == 0 {
		if err := l.begin(d); err != nil {
			return err
		}
	}
	var head [archive.HeadBytes]byte
	found := false
	stop := l.end
	remembered := l.at.Position
	for l.at.offset < l.part.Next && (!found || l.at.Position+archive.HeadBytes <= stop) {
		if err := d.read(head[:]); err != nil {
			return err
		}
		length, err := l.at.RecordBytes(head[:])
		switch end := l.at.Position + int64(length); {
		case err != nil:
			return err
		case end > l.part.Size:
			return l.bad("the record is damaged: it claims %d bytes", length)
		case found && end > stop && stop-l.at.Position <= l.bytes/8:
			return nil // fetching its start again costs less than another request
		}
		space, err := l.freeSpace(length+headGrowth, stop-l.at.Position)
		if err != nil {
			return err
		}
		if err := d.read(space[copy(space, head[:]):length]); err != nil {
			return err
		}
		c, next, err := l.at.Chunk(space[:length])
		switch {
		case err != nil:
			return err
		case c.Start() != l.at.offset || c.Next() > l.part.Next || c.Timestamp < l.at.before:
			return l.bad("offset %d can't follow chunks that end at %d", c.Start(), l.at.offset)
		case !found && c.Next() > l.want.from && (c.Timestamp >= l.want.since || c.Next() == l.part.Next):
			found = true
			stop = min(stop, l.at.Position+l.bytes+l.bytes/4)
		case !found && l.at.Position-remembered >= blockBytes:
			remembered = l.at.Position
			l.remember()
		}
		if found {
			l.add(&c, space)
		}
		l.at = seekPoint{next, c.Next(), c.Timestamp}
	}
	return nil
}

func (l *load) remember() {
	l.cache.mu.Lock()
	defer l.cache.mu.Unlock()
	l.part.remember(l.at)
}

// freeSpace returns the free end of a block, of at least so many bytes. left is what remains of the range.
// A load holds no memory while it waits for some.
func (l *load) freeSpace(bytes int, left int64) ([]byte, error) {
	if l.filling == nil || len(l.filling.data.Data)-l.filled < bytes {
		l.publish()
		size := blockBytes
		for size > 4<<10 && int64(size) > left+left/2 {
			size /= 4 // the sizes of segstore's buffers
		}
		data, err := l.cache.reserve(max(size, bytes))
		if err != nil {
			return nil, err
		}
		l.filling = &block{part: l.part, data: data}
	}
	return l.filling.data.Data[l.filled:], nil
}

// add builds a chunk in the buffer that holds its record. A part does not keep epochs and digests. It
// keeps the LSNs and the publishers' marks, which a backup needs.
func (l *load) add(c *archive.Chunk, space []byte) {
	if b := l.filling; l.filled == 0 {
		b.from = l.at.offset
		b.before = l.at.before
		b.start = l.at.Position
		l.remember()
	}
	var filter [chunk.FilterLengthMax]byte
	meta := chunk.Meta{
		Incarnation: l.part.Stream, LSN: max(c.LSN, 1), Epoch: 1, Timestamp: c.Timestamp, BaseOffset: c.BaseOffset, Hole: c.Hole,
		Filter: filter[:copy(filter[:], c.Filter)],
	}
	shape := chunk.Header{FilterLength: uint8(len(c.Filter))}
	if c.Hole > 0 {
		shape.Flags |= chunk.FlagAfterHole
	}
	if c.Thinned() {
		shape.Flags |= chunk.FlagThinned
	}
	head := shape.HeadLength()
	if l.encodeMarks(c) && len(l.trailer) <= min(len(space)-head-len(c.Data), chunk.TrailerLengthMax-shape.FixedLength()) {
		meta.Trailer = l.trailer
		head += len(l.trailer)
	} else {
		meta.Flags = chunk.FlagStripped
	}
	// The builder reads the entries to choose the flags, so it must not get them at the place that it overwrites.
	c.Data = space[head : head+copy(space[head:], c.Data)]
	var builder chunk.Builder
	builder.Reset(space[:0:head], space[head:head])
	builder.AppendContent(&c.Content)
	builder.Finish(&meta)
	l.filled += head + len(c.Data)
}

// encodeMarks encodes a saved chunk's marks into l.trailer, in the format of the log. It reports whether the trailer
// has all of the chunk's marks.
func (l *load) encodeMarks(c *archive.Chunk) bool {
	l.trailer = l.trailer[:0]
	for _, m := range c.Marks {
		if m.PublisherName == "" && m.Alias == 0 {
			return false
		}
		item := tracking.Item{Ref: []byte(m.PublisherName), HasShort: m.Alias > 0, Short: uint64(m.Alias) - 1, Value: m.Sequence}
		l.trailer = tracking.AppendSequence(l.trailer, item)
	}
	return !c.MarksLost
}

// publish gives the block that is being filled to the readers.
func (l *load) publish() {
	c := l.cache
	b := l.filling
	filled := l.filled
	if b == nil {
		return
	}
	l.filling = nil
	l.filled = 0
	c.mu.Lock()
	defer c.mu.Unlock()
	if filled == 0 {
		c.free(b.data)
		return
	}
	b.data.Data = b.data.Data[:filled]
	b.next = l.at.offset
	b.newest = l.at.before
	b.end = l.at.Position
	l.part.blocks = append(l.part.blocks, b)
	l.part.remember(l.at)
	c.touch(b, time.Now())
	l.part.changed.Announce()
}

// download reads an object from a position on. It first asks for the bytes up to wanted, and then for just those that are read.
type download struct {
	context  context.Context
	folder   objects.Store
	key      string
	wanted   int64
	received *atomic.Uint64

	position, end int64 // end is that of the present request
	body          io.ReadCloser
	buffered      *bufio.Reader
	cancel        context.CancelCauseFunc
	silence       *time.Timer
	request       context.Context
}

func (d *download) read(b []byte) error {
	for len(b) > 0 {
		if d.position == d.end {
			if err := d.open(max(d.wanted, d.position+int64(len(b)))); err != nil {
				return err
			}
		}
		n, err := io.ReadFull(d.buffered, b[:min(int64(len(b)), d.end-d.position)])
		d.position += int64(n)
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return &archive.FormatError{Position: d.position, Reason: "the object ends too early"}
		}
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

func (d *download) open(end int64) error {
	d.close(0)
	ctx, cancel := context.WithCancelCause(d.context)
	d.request = ctx
	d.cancel = cancel
	d.silence = time.AfterFunc(silenceMax, func() { cancel(errSilent) })
	body, err := d.folder.Get(ctx, d.key, d.position, end-d.position)
	d.silence.Stop()
	if err != nil {
		return d.explain(err)
	}
	d.body = body
	d.end = end
	if d.buffered == nil {
		d.buffered = bufio.NewReaderSize(nil, bufferBytes)
	}
	d.buffered.Reset(d)
	return nil
}

// Read reads the present request's body. It does not count the time that the load takes as silence.
func (d *download) Read(b []byte) (int, error) {
	d.silence.Reset(silenceMax)
	n, err := d.body.Read(b)
	d.silence.Stop()
	d.received.Add(uint64(n))
	return n, d.explain(err)
}

func (d *download) explain(err error) error {
	if err != nil && d.request.Err() != nil {
		return context.Cause(d.request)
	}
	return err
}

// close ends the present request. It drains up to restMax remaining bytes, so that the connection can be reused.
func (d *download) close(restMax int64) {
	if d.body != nil {
		if rest := d.end - d.position; rest <= restMax {
			_, _ = d.buffered.Discard(int(rest) + 1) // a failure only ends the connection
		}
		_ = d.body.Close()
		d.body = nil
	}
	if d.cancel != nil {
		d.cancel(nil)
	}
}
