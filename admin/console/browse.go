package console

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
	"github.com/millrace/millrace/wire/compress"
	"github.com/millrace/millrace/wire/sqlfilter"
)

// This file reads a page of messages for a person who looks through a stream.
//
// It reads committed chunks from a local replica, unpacks sub-batches and decodes AMQP 1.0.
// It bounds the work and the size of each page. It checks no permission and stores no offset.

const (
	// pageCountMax bounds the messages of a page.
	pageCountMax = 100
	// searchTime ends the search for one page, and the next page continues it. A step backwards
	// that has begun may take as long again.
	searchTime = time.Second
	// bucketTime bounds the wait for the bucket, within the time in which another node expects the page.
	bucketTime = leaderTimeout - searchTime/2
	// unpackedBytesMax bounds the memory for one compressed sub-batch.
	unpackedBytesMax = 16 << 20
	// windowMax bounds the messages of one step backwards. A step that runs out of time is wasted.
	windowMax = 16 << 10
)

// browseQuery selects messages.
type browseQuery struct {
	From     segstore.Spec
	Backward bool         // take the last messages before From.Offset
	After    chunk.Offset // a search backwards ends at this offset
	Count    int
	Filter   Filter
	Where    *sqlfilter.Expression // may be nil
	NowMS    int64                 // the value of UTC() in Where
	BytesMax int                   // of each body, and of its properties
}

func (q *browseQuery) selects(stop func() bool, raw []byte, storedMS int64) (selected, finished bool) {
	if q.Where != nil {
		if matches, finished := q.Where.MatchUntil(stop, raw, q.NowMS); !matches {
			return false, finished
		}
	}
	return q.Filter.Matches(raw, storedMS), true
}

// MessagePage is the result of a browseQuery. It has every matching message from From to Next-1, oldest first.
type MessagePage struct {
	Messages []Message `json:"messages"`
	From     uint64    `json:"from"`
	Next     uint64    `json:"next"`  // the offset at which the following page starts
	End      uint64    `json:"end"`   // the offset after the last committed message
	Older    uint64    `json:"older"` // messages before From, whether they match or not
	Newer    uint64    `json:"newer"` // messages from Next on
	// Searched counts the messages from From to Next-1, whether they match or not.
	Searched uint64 `json:"searched"`
	// ReachedMS is the time to which the search has come, or 0. No later page in the same direction
	// has a message that comes before it. The browser merges partitions by it.
	ReachedMS int64  `json:"reached_ms,omitempty"`
	Meaning   string `json:"meaning,omitempty"` // of the filter
}

// readPage returns one page of messages.
func readPage(ctx context.Context, replica *replication.Replica, start catalog.Trim, q browseQuery) (page MessagePage, err error) {
	stats := replica.Stats()
	s := scan{replica: replica, commit: stats.Commit, query: q, until: math.MaxUint64, deadline: time.Now().Add(searchTime)}
	timeout, cancel := context.WithTimeout(ctx, bucketTime)
	defer cancel()
	s.requestDone = func() bool { return ctx.Err() != nil }
	s.bucketDone = timeout.Done()
	s.first = replica.FirstKept(timeout, retention.Trim(start))
	if q.Backward {
		page, err = s.readBackward(ctx, s.first, min(q.From.Offset, stats.Next))
	} else {
		err = s.read(ctx, q.From)
		page = s.page
	}
	if page.From < page.Next {
		err = nil // return the partial page; if the failure lasts, the next page reports it
	}
	page.End = uint64(stats.Next)
	page.Meaning = q.Filter.String()
	page.Older = replica.Count(s.first, min(chunk.Offset(page.From), stats.Next))
	page.Newer = replica.Count(max(chunk.Offset(page.Next), s.first), stats.Next)
	page.Searched = replica.Count(min(chunk.Offset(page.From), stats.Next), min(chunk.Offset(page.Next), stats.Next))
	return page, err
}

// A scan reads a range of offsets, and fills a page.
type scan struct {
	replica  *replication.Replica
	commit   chunk.LSN
	query    browseQuery
	first    chunk.Offset // the messages before it are deleted
	until    uint64       // the end of the range
	deadline time.Time
	firstMS  int64 // the time of the range's first chunk
	page     MessagePage
	unpacker compress.Unpacker

	bucketDone  <-chan struct{}
	requestDone func() bool
	stopped     bool // the request has ended during a match
}

// readBackward reads ever larger windows before an offset, because a log can only be read forwards.
func (s *scan) readBackward(ctx context.Context, first, before chunk.Offset) (MessagePage, error) {
	page := MessagePage{Messages: []Message{}, From: uint64(before), Next: uint64(before)}
	deadline := s.deadline
	s.deadline = deadline.Add(leaderTimeout) // the first window must end, or the next page would start at the same place
	first = max(first, s.query.After)
	for size := uint64(s.query.Count); s.query.Count > 0 && before > first; size = min(2*size, windowMax) {
		from := stepBack(s.replica.Count, first, before, size)
		s.until = uint64(before)
		s.firstMS = 0
		if err := s.read(ctx, segstore.Spec{Kind: segstore.AtOffset, Offset: from}); err != nil || s.late() {
			return page, err
		}
		page.Messages = append(s.page.Messages, page.Messages...)
		page.From = uint64(from)
		page.ReachedMS = s.firstMS
		s.query.Count -= len(s.page.Messages)
		// A sub-batch that can't be shown may begin before the window.
		if len(page.Messages) > 0 && (s.query.Count == 0 || page.Messages[0].Offset < page.From) {
			page.From = page.Messages[0].Offset
			page.ReachedMS = page.Messages[0].TimestampMS
		}
		if time.Now().After(deadline) {
			break
		}
		before = chunk.Offset(page.From)
		s.deadline = deadline.Add(searchTime) // the next window is about as large as all before it
	}
	return page, nil
}

// stepBack returns the offset that lies size messages before another, or first. Offset gaps don't count.
func stepBack(count func(from, to chunk.Offset) uint64, first, before chunk.Offset, size uint64) chunk.Offset {
	low := first
	high := before - chunk.Offset(min(size, uint64(before-first)))
	if count(high, before) == size {
		return high
	}
	for low < high {
		if middle := high - (high-low)/2; count(middle, before) >= size {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low
}

// read replaces s.page with the messages from a position on.
func (s *scan) read(ctx context.Context, from segstore.Spec) error {
	reader, err := s.replica.Attach(from)
	if err != nil {
		return err
	}
	defer reader.Close()
	reader.VerifyAll()
	reader.Done = s.bucketDone
	if from.Kind == segstore.AtTimestamp && reader.InHistory() {
		found, err := reader.Start(s.commit)
		if err != nil {
			return err
		}
		return s.read(ctx, segstore.Spec{Kind: segstore.AtOffset, Offset: found})
	}
	start := uint64(max(reader.Offset(), from.Offset))
	if start < uint64(s.first) {
		return s.read(ctx, segstore.Spec{Kind: segstore.AtOffset, Offset: s.first})
	}
	s.page = MessagePage{Messages: []Message{}, From: start, Next: start}
	for !s.done() && ctx.Err() == nil {
		view, ok, err := reader.Next(s.commit)
		if err != nil || !ok {
			return err
		}
		err = s.addChunk(&view)
		view.Release()
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (s *scan) late() bool { return time.Now().After(s.deadline) }
func (s *scan) done() bool { return s.full() || s.late() }

func (s *scan) full() bool {
	return s.stopped || s.page.Next >= s.until || !s.query.Backward && len(s.page.Messages) >= s.query.Count
}

// keep adds a message. On the way backwards, it pushes out the oldest one.
func (s *scan) keep(m Message) {
	s.page.Messages = append(s.page.Messages, m)
	s.page.Messages = s.page.Messages[max(len(s.page.Messages)-s.query.Count, 0):]
}

func (s *scan) addChunk(view *segstore.View) error {
	entries := view.Header.EntriesIn(view.Data)
	at := int64(view.Header.Timestamp)
	s.firstMS = cmp.Or(s.firstMS, at)
	s.page.ReachedMS = at
	for entries.Next() {
		entry := entries.Entry()
		end := uint64(entry.Offset) + uint64(entry.Records)
		if end <= s.page.Next {
			continue
		}
		if uint64(entry.Offset) >= s.until { // an offset gap ends the range
			s.page.Next = s.until
			break
		}
		// The broker stores sub-batches unchecked. A bad one must not hide later messages.
		if err := s.addEntry(entry, at); err != nil && !s.full() {
			s.keep(Message{
				Offset: uint64(entry.Offset), TimestampMS: at, Bytes: len(entry.Body),
				Problem: fmt.Sprintf("can't show this sub-batch of %d messages: %v", entry.Records, err),
			})
			s.page.Next = end
		}
		if s.done() {
			break
		}
	}
	return entries.Err()
}

func (s *scan) addEntry(entry chunk.Entry, at int64) error {
	offset := uint64(entry.Offset)
	add := func(raw []byte) {
		if offset >= s.page.Next && !s.full() {
			selected, finished := s.query.selects(s.requestDone, raw, at)
			if !finished {
				s.stopped = true
				return
			}
			s.page.Next = offset + 1
			if selected {
				m := messageOf(offset, at, raw, s.query.BytesMax)
				if own, has := recordTime(raw); has && !s.query.Filter.search.UsesAppendTime {
					m.RecordMS = &own
				}
				s.keep(m)
			}
		}
		offset++
	}
	if !entry.SubBatch {
		add(entry.Body)
		return nil
	}
	if entry.Uncompressed > unpackedBytesMax {
		return fmt.Errorf("it unpacks to %d bytes; use millrace consume", entry.Uncompressed)
	}
	plain, err := s.unpacker.Unpack(entry.Compression, entry.Body, int(entry.Uncompressed))
	if err != nil {
		return err
	}
	return chunk.Messages(plain, entry.Records, add)
}
