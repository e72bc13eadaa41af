package console

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/amqp"
	"github.com/millrace/millrace/wire/compress"
)

// This file reads a page of messages for a person who looks through a stream.
//
// It reads committed chunks from a local replica, unpacks sub-batches and decodes AMQP 1.0.
// It bounds the work and the size of each page. It checks no permission and stores no offset.

const (
	// pageCountMax bounds the messages of a page.
	pageCountMax = 100
	// searchTime bounds the search for one page. The next page continues it.
	searchTime = time.Second
	// unpackedBytesMax bounds the memory for one compressed sub-batch.
	unpackedBytesMax = 16 << 20
)

// browseQuery selects messages.
type browseQuery struct {
	From  segstore.Spec
	Count int
	Match []byte // bytes that the body must contain
}

// MessagePage is the result of a browseQuery.
type MessagePage struct {
	Messages []Message `json:"messages"`
	Next     uint64    `json:"next"` // the offset at which the following page starts
	End      uint64    `json:"end"`  // the offset after the last committed message
}

// readPage returns one page of messages.
func readPage(ctx context.Context, replica *replication.Replica, q browseQuery) (MessagePage, error) {
	commit, end := replica.Committed()
	reader, err := replica.Attach(q.From)
	if err != nil {
		return MessagePage{}, err
	}
	defer reader.Close()
	reader.VerifyAll()
	s := scan{query: q, deadline: time.Now().Add(searchTime)}
	s.page = MessagePage{Messages: []Message{}, Next: uint64(max(reader.Offset(), q.From.Offset)), End: uint64(end)}
	for !s.done() && ctx.Err() == nil {
		view, ok, err := reader.Next(commit)
		if err != nil || !ok {
			return s.page, err
		}
		err = s.addChunk(&view)
		view.Release()
		if err != nil {
			return MessagePage{}, err
		}
	}
	return s.page, nil
}

// A scan fills a page.
type scan struct {
	query    browseQuery
	deadline time.Time
	page     MessagePage
	unpacker compress.Unpacker
}

func (s *scan) full() bool { return len(s.page.Messages) >= s.query.Count }
func (s *scan) done() bool { return s.full() || time.Now().After(s.deadline) }

func (s *scan) matches(raw []byte) bool {
	if body, ok := amqp.Body(raw); ok {
		raw = body
	}
	return bytes.Contains(raw, s.query.Match)
}

func (s *scan) addChunk(view *segstore.View) error {
	entries, at := view.Header.EntriesIn(view.Data), int64(view.Header.Timestamp)
	for entries.Next() {
		entry := entries.Entry()
		end := uint64(entry.Offset) + uint64(entry.Records)
		if end <= s.page.Next {
			continue
		}
		// The broker stores sub-batches unchecked. A bad one must not hide later messages.
		if err := s.addEntry(entry, at); err != nil && !s.full() {
			s.page.Messages = append(s.page.Messages, Message{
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
			s.page.Next = offset + 1
			if s.matches(raw) {
				s.page.Messages = append(s.page.Messages, messageOf(offset, at, raw))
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
