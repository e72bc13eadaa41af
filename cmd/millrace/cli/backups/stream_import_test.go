package backups

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/osiris/osiristest"
)

func packedEntry() []byte {
	return packedtest.Entry(chunk.CompressionZstd, packedtest.Record{Value: make([]byte, 500), Millis: 1})
}

// The file's own checksums are right, so only a look into the batch finds the fault.
func TestImport_checksPackedEntries(t *testing.T) {
	for flip, want := range map[byte]string{0: "", 1: "export, the chunk at offset 7 has a malformed Kafka batch"} {
		entry := packedEntry()
		entry[len(entry)-1] ^= flip
		var file bytes.Buffer
		w := archive.NewWriter(&file, archive.Version4, 1, 7)
		_ = w.Add(&archive.Chunk{Content: packedtest.Content(7, 1, entry)}) // Finish returns the error too
		if _, err := w.Finish(&archive.Batch{Description: &archive.Description{}}); err != nil {
			t.Fatal(err)
		}
		job := &importJob{path: filepath.Join(t.TempDir(), "export"), name: "orders", until: archive.Forever}
		if err := os.WriteFile(job.path, file.Bytes(), filePerm); err != nil {
			t.Fatal(err)
		}
		switch err := job.check(t.Context(), new(session), nil); {
		case want == "" && (err != nil || job.begin.Packed == 0):
			t.Errorf("a sound file gives %+v, %v", job.begin, err)
		case want != "" && (!isDamage(err) || !strings.Contains(err.Error(), want)):
			t.Errorf("a damaged batch gives %v", err)
		}
	}
}

// RabbitMQ passes on an entry with the reserved bit. Millrace must not take it for a batch that it has checked.
func TestRabbitFolder_refusesAPackedEntry(t *testing.T) {
	files := rabbitFiles()
	files[lastFile] = append(files[lastFile], osiristest.Chunk{Offset: 18, Entries: [][]byte{packedEntry()}}.Stored()...)
	if got := scanRabbit(t, files, archive.Forever); !strings.Contains(got, lastFile+", byte 217: the chunk is damaged") {
		t.Error(got)
	}
}
