package offline

import (
	"bytes"
	"iter"
	"os"
	"path"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/wal"
)

// Unreplayed returns for each stream how many of its bytes only the node's write-ahead log holds.
// A power loss leaves such bytes, and the node's next start writes them to the segments.
func Unreplayed(fsys vfs.FS, dataDir string) (map[chunk.Incarnation]int64, error) {
	dirs, err := StreamDirs(fsys, dataDir)
	if err != nil {
		return nil, err
	}
	folders := map[chunk.Incarnation]string{}
	missing := map[chunk.Incarnation]int64{}
	for _, d := range dirs {
		folders[d.Incarnation] = d.Dir
	}
	err = wal.Read(fsys, dataDir, func(inc chunk.Incarnation, records iter.Seq2[*wal.Record, error]) error {
		var restored chunk.LSN // the segment that a start would create
		for r, err := range records {
			if err != nil {
				return err
			}
			if r.Kind == wal.FirstBytes {
				restored = r.Segment
			}
			if r.Kind != wal.Bytes && r.Kind != wal.FirstBytes {
				continue
			}
			if opens, holds := compare(fsys, folders[inc], r); !holds && (opens || r.Segment == restored) {
				missing[inc] += int64(len(r.Data))
			}
		}
		return nil
	})
	return missing, err
}

// compare reports whether a record's file is in the folder, and whether it has the record's bytes.
func compare(fsys vfs.FS, folder string, r *wal.Record) (opens, holds bool) {
	if folder == "" {
		return false, false
	}
	f, err := fsys.OpenFile(path.Join(folder, segfile.SegmentFile(manifest.Name{FirstLSN: r.Segment})), os.O_RDONLY, 0)
	if err != nil {
		return false, false
	}
	defer func() { _ = f.Close() }()
	found := make([]byte, len(r.Data))
	return true, segfile.ReadFull(f, found, r.Position) == nil && bytes.Equal(found, r.Data)
}
