package tables

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/segstore/chunk"
)

// Holds reports whether some bytes have a value, either plainly or inside a compressed Kafka batch. It trusts no
// structure, so it also finds a batch in the unused end of a file.
func Holds(data, value []byte) bool {
	if bytes.Contains(data, value) {
		return true
	}
	for codec := chunk.CompressionGzip; codec <= chunk.CompressionZstd; codec++ {
		var head [16]byte
		chunk.PutPackedHead(head[:], codec, 0, 0)
		for rest := data; ; rest = rest[1:] {
			at := bytes.Index(rest, head[:4])
			if at < 0 {
				break
			}
			rest = rest[at:]
			if e, err := chunk.ParsePacked(rest); err == nil {
				records := make([]byte, e.Uncompressed)
				if packed.UnpackEntry(records[:0], &e) == nil && bytes.Contains(records, value) {
					return true
				}
			}
		}
	}
	return false
}

// Search returns the files below a folder that hold a value, for T5.
func Search(folder string, value []byte) (paths []string, _ error) {
	err := filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var data []byte
			if data, err = os.ReadFile(path); Holds(data, value) {
				paths = append(paths, path)
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // a running node has removed it
			return nil
		}
		return err
	})
	return paths, err
}
