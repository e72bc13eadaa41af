package journal

import (
	"errors"
	"fmt"
	"path"

	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// Format is the version of the whole data directory. The journal's first record holds it,
// because every release reads that record before it opens a log or the metadata.
type Format struct {
	Version uint8
	// Release is the major, minor and patch number of the first release that reads Version.
	// An older program can thus name the release to install.
	Release [3]uint8
}

// The formats. A new journal has Format1, because the node does not know yet which releases its cluster runs. The node
// raises it to the previous release's format before it appends a chunk.
var (
	Format1 = Format{Version: 1}
	// Format2 adds Release. Its directory may hold the folders of deleted streams, and
	// metadata that release 0.1 can't read.
	Format2 = Format{2, [3]uint8{0, 2, 0}}
	// Format3 may hold metadata and chunks that release 0.2 can't read.
	Format3 = Format{3, [3]uint8{0, 3, 0}}
	// Format4 may hold metadata that release 0.3 can't read.
	Format4 = Format{4, [3]uint8{0, 4, 0}}
	// Format5 may hold metadata that release 0.4 can't read.
	Format5 = Format{5, [3]uint8{0, 5, 0}}
	// Format6 may hold metadata, and owners of publisher names, that release 0.5 can't read.
	Format6 = Format{6, [3]uint8{0, 6, 0}}
	// Format7 may hold metadata that release 0.6 can't read.
	Format7 = Format{7, [3]uint8{0, 7, 0}}
	// Format8 may hold metadata that releases 0.7 and 0.8 can't read.
	Format8 = Format{8, [3]uint8{0, 9, 0}}
	// Format9 may hold metadata, packed entries, Kafka producers' batches and the metadata of commits, which release 0.9 can't read.
	Format9 = Format{9, [3]uint8{0, 10, 0}}
	// Format10 may hold metadata and the times of use of consumer names, which release 0.10 can't read.
	Format10 = Format{10, [3]uint8{0, 11, 0}}

	// Newest is the last format that this program reads.
	Newest = Format10
)

func (f Format) check() error {
	if f.Version <= Newest.Version {
		return nil
	}
	return fmt.Errorf("%w: the directory has format %d, and this program reads up to %d: upgrade this node to %d.%d.%d or later",
		segfile.ErrVersion, f.Version, Newest.Version, f.Release[0], f.Release[1], f.Release[2])
}

// CheckFormat returns a segfile.ErrVersion if a data directory is too new for this program.
// It writes nothing, and leaves all other problems to Open.
func CheckFormat(fsys vfs.FS, dataDir string) error {
	b, _ := vfs.ReadFile(fsys, path.Join(dataDir, segfile.JournalDir, segfile.JournalName))
	if _, _, err := decodeBegin(b); errors.Is(err, segfile.ErrVersion) {
		return err
	}
	return nil
}

// Format returns the format that the journal writes.
func (j *Journal) Format() Format {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.format
}

// InForce reports whether the directory is durably at f or a later format, so that f's bytes may
// be written. It takes no lock. Once true, it stays true while the journal is open.
func (j *Journal) InForce(f Format) bool { return j.inForce.Load() >= uint32(f.Version) }

// Raise durably moves the directory to a newer format, and never to an older one. A crash
// leaves the old journal or the new one, with the same states. It may be retried.
func (j *Journal) Raise(to Format) error {
	if j.prepare != nil && !j.InForce(to) {
		if err := j.prepare(to); err != nil {
			return err
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case j.closed:
		return segfile.ErrClosed
	case to.Version > j.format.Version:
		j.format = to
	case !j.suspect:
		return nil
	}
	err := j.rewrite()
	j.suspect = err != nil // the new file may have replaced the open one
	return err
}
