package bench

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// readMillrace measures a Millrace folder. It uses the summaries of sealed segments and the chunk
// headers of the unsealed one.
func readMillrace(dir string) (Account, error) {
	_, inc, _ := segfile.ParseDirName(filepath.Base(dir))
	in, err := offline.Inspect(vfs.OS{}, dir, inc)
	if err != nil {
		return Account{}, err
	}
	a := Account{Format: formatMillrace, Segments: len(in.Segments)}
	for i := range in.Segments {
		s := &in.Segments[i]
		if _, err := os.Stat(s.File); errors.Is(err, fs.ErrNotExist) {
			return Account{}, err // compaction or retention has just removed it
		}
		a.UserChunks += s.UserChunks
		a.DeltaChunks += s.DeltaChunks
		a.SnapshotChunks += s.SnapshotChunks
		a.Messages += s.Records
		a.UserBytes += s.UserBytes
		a.FilterBytes += s.FilterBytes
		a.TrailerBytes += s.TrailerBytes
		a.DeltaBytes += s.DeltaBytes
		a.SnapshotBytes += s.SnapshotBytes
	}
	_, all, of, err := sizes(dir, ".seg")
	a.DiskBytes = all
	a.IndexBytes = of[".idx"]
	return a, err
}
