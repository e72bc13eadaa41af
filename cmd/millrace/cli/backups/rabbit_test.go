package backups

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/osiris"
	"github.com/millrace/millrace/wire/osiris/osiristest"
)

const (
	firstFile = "00000000000000000010.segment"
	lastFile  = "00000000000000000015.segment"
)

// rabbitFiles is a stream whose messages have the offsets 11, 12, 14, 16 and 17. In the last file,
// the chunks start at the bytes 8, 89 and 153, and the file has 217.
func rabbitFiles() map[string][]byte {
	segment := func(chunks ...osiristest.Chunk) []byte {
		b := []byte(osiris.SegmentHeader)
		for _, c := range chunks {
			b = append(b, c.Stored()...)
		}
		return b
	}
	user := func(offset chunk.Offset, at chunk.Timestamp, sequence uint64, texts ...string) osiristest.Chunk {
		return osiristest.Chunk{Offset: offset, Timestamp: at, Entries: osiristest.Messages(texts...), Items: [][]byte{osiristest.Sequence("p", sequence)}}
	}
	return map[string][]byte{
		firstFile: segment(
			osiristest.Chunk{Type: chunk.Snapshot, Offset: 10, Items: [][]byte{osiristest.SnapshotSequence("old", 3, 77)}},
			user(11, 100, 2, "a", "b"),
			osiristest.Chunk{Type: chunk.Delta, Offset: 13, Items: [][]byte{osiristest.Offset("c", 12)}},
			user(14, 200, 3, "c")),
		lastFile: segment(
			osiristest.Chunk{Type: chunk.Snapshot, Offset: 15, Items: [][]byte{osiristest.SnapshotSequence("p", 15, 4), osiristest.Offset("", 0)}},
			user(16, 300, 4, "d"),
			user(17, 400, 5, "e")),
	}
}

// scanRabbit writes the files and describes what an import makes of them.
func scanRabbit(t *testing.T, files map[string][]byte, until chunk.Timestamp) string {
	folder := t.TempDir()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(folder, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	segments, err := rabbitSegments(folder)
	if err != nil {
		return strings.ReplaceAll(err.Error(), folder, "")
	}
	f, text := rabbitFolder{segments: segments, read: new(atomic.Uint64)}, ""
	c, err := f.scan(t.Context(), until, func(c *archive.Chunk) error {
		text += fmt.Sprintf("%d:%d@%d ", c.Start(), c.BaseOffset, c.Timestamp)
		return c.Check()
	})
	if err != nil {
		return strings.ReplaceAll(err.Error(), folder, "")
	}
	var offsets, sequences []string
	for _, o := range c.Offsets {
		offsets = append(offsets, fmt.Sprintf("{%s %d}", o.ConsumerName, o.Offset))
	}
	for _, s := range c.Sequences {
		sequences = append(sequences, fmt.Sprintf("{%s %d %d}", s.PublisherName, s.Sequence, s.LSN))
	}
	return strings.ReplaceAll(fmt.Sprint(text, "first ", c.First, ", messages ", c.Messages(), " ", offsets, sequences, f.notes), folder, "")
}

// Each row changes the files of a RabbitMQ stream, and gives what an import reads or why it
// refuses.
func TestRabbitFolder(t *testing.T) {
	type files = map[string][]byte
	const (
		whole = "11:11@100 13:14@200 15:16@300 17:17@400 first 11, messages 5 [{c 12}] [{old 77 0} {p 5 0}] "
		torn  = "15:16@300 first 11, messages 4 [{c 12}] [{old 77 0} {p 4 0}] [/" + lastFile + ", byte 153: the file ends with an incomplete chunk"
	)
	for name, row := range map[string]struct {
		change func(files)
		want   string
	}{
		"whole": {func(files) {}, whole + "[]"},
		"other files": {func(f files) {
			f["._"+lastFile] = []byte("x")
			f["00000000000000000018.index"] = []byte("OSII0001")
		}, whole + "[]"},
		"index beyond the end": {func(f files) {
			f[lastFile] = f[lastFile][:153]
			f["00000000000000000015.index"] = slices.Concat(make([]byte, 8+2*29+7), []byte{17}, make([]byte, 21))
		}, "ends before offset 17, but its index lists a chunk at 17"},
		"whole with an index": {func(f files) {
			f["00000000000000000015.index"] = slices.Concat(make([]byte, 8+2*29+7), []byte{17}, make([]byte, 21))
		}, whole + "[]"},
		"torn data":             {func(f files) { f[lastFile] = f[lastFile][:204] }, torn},
		"torn header":           {func(f files) { f[lastFile] = f[lastFile][:160] }, torn},
		"zeros at the end":      {func(f files) { f[lastFile] = append(f[lastFile][:153], make([]byte, 2*readBytes)...) }, torn},
		"torn after a snapshot": {func(f files) { f[lastFile] = f[lastFile][:100] }, "messages 3 [{c 12}] [{old 77 0} {p 3 0}]"},
		"torn new file":         {func(f files) { f["00000000000000000018.segment"] = []byte("OS") }, whole + "[/00000000000000000018.segment, byte 0"},
		"only tracking":         {func(f files) { delete(f, firstFile); f[lastFile] = f[lastFile][:89] }, "first 16, messages 0 [] [] []"},
		"no chunk":              {func(f files) { delete(f, firstFile); f[lastFile] = f[lastFile][:8] }, "first 15, messages 0 [] [] []"},
		"clock went back":       {func(f files) { f[lastFile][89+14] = 0 }, "15:16@200 17:17@400"},

		"flipped data":           {func(f files) { f[lastFile][89+52] ^= 1 }, lastFile + ", byte 89: the chunk is damaged"},
		"flipped last chunk":     {func(f files) { f[lastFile][153+52] ^= 1 }, lastFile + ", byte 153: the chunk is damaged"},
		"length beyond the file": {func(f files) { f[lastFile][89+37] = 1 }, lastFile + ", byte 89: the chunk is damaged: at offset 16, its length"},
		"zeros in the middle": {
			func(f files) { f[lastFile] = slices.Insert(f[lastFile], 89, make([]byte, 2*readBytes)...) }, lastFile + ", byte 89: the chunk is damaged",
		},
		"wrong offset":       {func(f files) { f[lastFile][89+31]++ }, lastFile + ", byte 89: the offsets are not consecutive"},
		"torn earlier file":  {func(f files) { f[firstFile] = f[firstFile][:20] }, firstFile + ", byte 8: the file ends with an incomplete chunk"},
		"short earlier file": {func(f files) { f[firstFile] = f[firstFile][:8] }, lastFile + ", byte 0: the file begins at offset 15, and the previous one ends before 10"},
		"another format":     {func(f files) { f[lastFile][7] = 2 }, lastFile + ", byte 0: it starts with 4f53494c00000002"},
		"missing last file":  {func(f files) { f["00000000000000000018.index"] = make([]byte, 37) }, "00000000000000000018.segment is missing"},
		"huge message": {func(f files) {
			f[lastFile] = append(f[lastFile], osiristest.Chunk{Offset: 18, Entries: osiristest.Messages(strings.Repeat("x", 17<<20))}.Stored()...)
		}, "the message at offset 18 has"},
	} {
		f := rabbitFiles()
		row.change(f)
		if got := scanRabbit(t, f, archive.Forever); !strings.Contains(got, row.want) {
			t.Errorf("%s:\n got %s\nwant %s", name, got, row.want)
		}
	}
	for until, want := range map[chunk.Timestamp]string{
		200: "13:14@200 first 11, messages 3 [{c 12}] [{old 77 0} {p 3 0}]",
		99:  "first 11, messages 0 [{c 10}] [{old 77 0}]",
	} {
		if got := scanRabbit(t, rabbitFiles(), until); !strings.Contains(got, want) {
			t.Errorf("until %d:\n got %s\nwant %s", until, got, want)
		}
	}
}

// FuzzRabbitFolder: any last file gives valid chunks, or an error with its name and a position.
func FuzzRabbitFolder(f *testing.F) {
	last := rabbitFiles()[lastFile]
	f.Add(last)
	f.Add(last[:100])
	f.Add(bytes.Repeat(last, 2))
	f.Fuzz(func(t *testing.T, content []byte) {
		files := rabbitFiles()
		files[lastFile] = content
		if got := scanRabbit(t, files, archive.Forever); !strings.HasPrefix(got, "11:11@100 13:14@200 ") && !strings.HasPrefix(got, "/"+lastFile+", byte ") {
			t.Error(got)
		}
	})
}
