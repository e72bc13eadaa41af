package wal

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// The tests of package segstore walk the crash states. These cover the bytes.

const salt = 0x1122334455667788

// fileOf returns a file with one batch for each record. The first batch has the given number.
func fileOf(number uint64, records ...Record) []byte {
	b := appendFileHead(nil, salt)
	for i := range records {
		at := len(b)
		b = appendRecord(append(b, zeros[:batchHeadLength]...), salt, int64(at+batchHeadLength), &records[i])
		putBatchHead(b[at:], salt, int64(at), number+uint64(i))
	}
	return b
}

func data(stream chunk.Incarnation, text string) Record {
	return Record{Kind: Bytes, Stream: stream, Segment: 1, Position: 96, Last: 2, Data: []byte(text)}
}

// replayed returns the data of all records in two files, with a ? after each doubtful one.
func replayed(t testing.TB, files ...[]byte) (found []string, lost error) {
	mem := vfstest.NewMem()
	err := mem.MkdirAll("d/journal", 0o700)
	for i, b := range files {
		err = errors.Join(err, vfs.WriteFileSynced(mem, fmt.Sprintf("d/journal/WAL.%d", i), b, 0o600))
	}
	l, opened := Open(Options{FS: mem, Syncer: vfs.NewInlineSyncer(), DataDir: "d"})
	if err = errors.Join(err, opened); err == nil {
		err = l.Replay(func(_ chunk.Incarnation, records iter.Seq2[*Record, error]) error {
			for r, err := range records {
				if err != nil || r.Kind == Rotted {
					return fmt.Errorf("a record that was indexed can't be read: %w", err)
				}
				found = append(found, string(r.Data)+map[bool]string{true: "?"}[r.Doubtful])
			}
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return found, l.Lost()
}

func TestBytes(t *testing.T) {
	const want = "d34d5701" + "1122334455667788" + "22ff5abf" + // magic, salt, CRC
		"1122334455667788" + "0000000000000007" + "00000043" + "690fbf3c" + // salt, number, length, CRC
		"fbf82550" + "0000002b" + "01" + "0123456789abcdef" + // CRC, length, kind, stream
		"0000000000000001" + "0000000000000060" + "0000000000000002" + "6869" // segment, position, last LSN, data
	if got := hex.EncodeToString(fileOf(7, data(0x0123456789abcdef, "hi"))); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOpen(t *testing.T) {
	a, b, c, empty := data(1, "a"), data(1, "b"), data(2, "c"), fileOf(0)
	flip := func(file []byte, at int) []byte {
		file[(at+len(file))%len(file)] ^= 1
		return file
	}
	big := data(1, string(bytes.Repeat([]byte("x"), DataBytesMax)))
	for name, test := range map[string]struct {
		files [][]byte
		want  []string
		lost  error
	}{
		"older file second":          {[][]byte{fileOf(3, b), fileOf(1, a, c)}, []string{"a", "b", "c"}, nil},
		"cancelled in the newer one": {[][]byte{fileOf(3, Record{Kind: void, Stream: 1}, b), fileOf(1, a, c)}, []string{"b", "c"}, nil},
		"torn end":                   {[][]byte{flip(fileOf(1, a, b), -1), empty}, []string{"a"}, nil},
		"truncated end":              {[][]byte{fileOf(1, a, b)[:100], empty}, []string{"a"}, nil},
		"old bytes after the end":    {[][]byte{append(fileOf(1, a), fileOf(2, b)[fileHeadLength:]...), empty}, []string{"a"}, nil},
		"damage in the middle":       {[][]byte{flip(fileOf(1, a, b, c), 120), empty}, []string{"a?", "c"}, ErrDamaged},
		"damage at the start":        {[][]byte{flip(fileOf(1, a, b), 50), empty}, []string{"b"}, ErrDamaged},
		"damage at the older end":    {[][]byte{flip(fileOf(1, a, b), -1), fileOf(3, c)}, []string{"a?", "c"}, ErrDamaged},
		"damage over a long way": {
			[][]byte{slices.Concat(empty, make([]byte, 100*(batchHeadLength+big.length())), fileOf(1, append(slices.Repeat([]Record{big}, 100), c)...)[fileHeadLength+100*(batchHeadLength+big.length()):]), empty},
			[]string{"c"}, ErrDamaged,
		},
		"damaged batch head":     {[][]byte{flip(fileOf(1, a, b, c), 90), empty}, []string{"a?", "b?", "c"}, ErrDamaged},
		"last head of the older": {[][]byte{flip(fileOf(1, a, b), 90), fileOf(3, c)}, []string{"a?", "b?", "c"}, ErrDamaged},
		"damaged head":           {[][]byte{fileOf(1, a), flip(fileOf(2, b), 5)}, []string{"a?"}, ErrDamaged},
		"empty file":             {[][]byte{fileOf(1, a), nil}, []string{"a?"}, ErrDamaged},
		"missing file":           {[][]byte{fileOf(1, a)}, []string{"a?"}, ErrMissing},
	} {
		if got, lost := replayed(t, test.files...); !slices.Equal(got, test.want) || !errors.Is(lost, test.lost) {
			t.Errorf("%s: got %q and %v, want %q and %v", name, got, lost, test.want, test.lost)
		}
	}
}

// Any bytes open, and each record that is found can be read again.
func FuzzOpen(f *testing.F) {
	f.Add(fileOf(1, data(1, "a"), Record{Kind: void, Stream: 1}), fileOf(3, Record{Kind: Create, Stream: 2, Data: []byte("b")}))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		if found, _ := replayed(t, first, second); len(found)*recordHeadLength > len(first)+len(second) {
			t.Errorf("%d records in %d bytes", len(found), len(first)+len(second))
		}
	})
}
