package wal

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"

	"github.com/millrace/millrace/segstore/segfile"
)

// load opens both files and indexes their records, the older file first.
func (l *Log) load(flag int) error {
	var scanners [2]*scanner
	for i := range l.files {
		f, err := l.fs.OpenFile(l.name(i), flag, 0)
		if errors.Is(err, fs.ErrNotExist) {
			l.lost = cmp.Or(l.lost, fmt.Errorf("%w: %s", ErrMissing, l.name(i)))
			continue
		}
		if err != nil {
			return err
		}
		l.files[i].File = f
		if scanners[i], err = newScanner(&l.files[i]); errors.Is(err, ErrDamaged) {
			l.lost = err
		} else if err != nil {
			return err
		}
	}
	unreadable := l.lost != nil
	if scanners[1].number() > scanners[0].number() {
		l.current = 1
	}
	for _, i := range []int{1 - l.current, l.current} {
		if err := l.loadFile(i, scanners[i]); err != nil {
			return err
		}
	}
	if unreadable {
		l.streams.doubt() // that file may be the newer one
	}
	return nil
}

// loadFile indexes one file. A batch is written only after the one before it is durable. So a bad
// batch is a torn write if it is the last one, and damage otherwise.
func (l *Log) loadFile(i int, s *scanner) error {
	if s == nil {
		return nil
	}
	f := &l.files[i]
	for s.batch != nil {
		if s.at != f.end || l.batches != 0 && s.number() != l.batches+1 {
			l.lost = fmt.Errorf("%w: %s before byte %d", ErrDamaged, l.name(i), s.at)
			if err := l.salvageBefore(i, s.at); err != nil {
				return err
			}
			l.streams.doubt()
		}
		s.records(func(r *Record, at int64) { l.streams.load(r, i, at) })
		l.batches = s.number()
		f.end = s.at + int64(len(s.batch))
		f.synced = f.end
		if err := s.next(); err != nil {
			return err
		}
	}
	return nil
}

// salvageBefore indexes the intact records of the bad batches before a position. One batch may hold
// records of all streams, and a wrong bit spoils only one of them.
func (l *Log) salvageBefore(i int, at int64) error {
	if older := 1 - i; i == l.current && l.files[i].empty() {
		if err := l.salvage(older, l.files[older].size); err != nil {
			return err
		}
	}
	return l.salvage(i, at)
}

// salvage indexes the records between the known end of a file and a position.
func (l *Log) salvage(i int, to int64) error {
	f := &l.files[i]
	return f.search(f.end, to, func(r *Record, at int64) {
		l.streams.load(r, i, at)
		f.end = at + int64(r.length())
		f.synced = f.end
	})
}

// search shows the valid records in a part of the file. It needs no batch around them.
func (f *file) search(from, to int64, show func(r *Record, at int64)) error {
	if from >= to {
		return nil
	}
	b := make([]byte, to-from)
	if err := segfile.ReadFull(f, b, from); err != nil {
		return err
	}
	for i := 0; i < len(b); {
		r, ok := decodeRecord(b[i:min(i+recordBytesMax, len(b))], f.salt, from+int64(i))
		if !ok {
			i++
			continue
		}
		show(new(r), from+int64(i))
		i += r.length()
	}
	return nil
}

// scanner walks the valid batches of a file, and skips all other bytes.
type scanner struct {
	in    *bufio.Reader
	salt  uint64
	at    int64
	batch []byte // the one at that position; nil at the end of the file
}

// newScanner reads the file's head and its first batch. Errors: ErrDamaged, I/O errors.
func newScanner(f *file) (*scanner, error) {
	if err := f.readHead(); err != nil {
		return nil, err
	}
	in := io.NewSectionReader(f, fileHeadLength, f.size-fileHeadLength)
	s := &scanner{in: bufio.NewReaderSize(in, int(min(f.size+batchHeadLength, 2*batchBytesMax))), salt: f.salt, at: fileHeadLength}
	return s, s.next()
}

// readHead fills in what the head of a file says. Errors: ErrDamaged, I/O errors.
func (f *file) readHead() error {
	size, err := f.Size()
	if err != nil {
		return err
	}
	head := make([]byte, min(size, fileHeadLength))
	if err := segfile.ReadFull(f, head, 0); err != nil {
		return err
	}
	salt, ok := decodeFileHead(head)
	if !ok {
		return fmt.Errorf("%w: the first bytes of %s", ErrDamaged, f.Name())
	}
	*f = file{File: f.File, salt: salt, end: fileHeadLength, synced: fileHeadLength, size: min(size, math.MaxUint32)}
	return nil
}

// number returns the current batch's number, or 0.
func (s *scanner) number() uint64 {
	if s == nil || s.batch == nil {
		return 0
	}
	return be.Uint64(s.batch[8:])
}

// peek returns the next n bytes, or fewer at the end of the file.
func (s *scanner) peek(n int) ([]byte, error) {
	b, err := s.in.Peek(min(n, s.in.Size()))
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return b, err
}

func (s *scanner) skip(n int) {
	_, _ = s.in.Discard(n) // these bytes are buffered
	s.at += int64(n)
}

// next moves to the next valid batch.
func (s *scanner) next() error {
	s.skip(len(s.batch))
	for {
		s.batch = nil
		head, err := s.peek(batchHeadLength)
		if err != nil || len(head) < batchHeadLength {
			return err
		}
		if _, length, ok := decodeBatchHead(head, s.salt, s.at); ok {
			if s.batch, err = s.peek(length); err != nil {
				return err
			}
			if len(s.batch) == length && s.records(func(*Record, int64) {}) {
				return nil
			}
		}
		// Each batch begins with the file's random salt.
		rest, _ := s.in.Peek(s.in.Buffered())
		salt := be.AppendUint64(nil, s.salt)
		if found := bytes.Index(rest[1:], salt); found >= 0 {
			s.skip(1 + found)
		} else {
			s.skip(len(rest) - len(salt) + 1)
		}
	}
}

// records shows the batch's records with their positions. It returns false at a bad one.
func (s *scanner) records(show func(r *Record, at int64)) bool {
	var r Record
	for i, ok := batchHeadLength, false; i < len(s.batch); i += r.length() {
		if r, ok = decodeRecord(s.batch[i:], s.salt, s.at+int64(i)); !ok {
			return false
		}
		show(&r, s.at+int64(i))
	}
	return true
}
