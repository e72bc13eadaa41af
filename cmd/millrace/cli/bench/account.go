package bench

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/segstore/segfile"
)

// This file adds up the bytes of a stream's files, kind by kind.
//
// AccountOf recognises two formats: Millrace's (segstore/FORMAT.md) and that of osiris, RabbitMQ's stream
// storage. So one benchmark can show the disk cost of stored offsets on either broker. It only
// reads headers, and is safe on a running broker. A half-written chunk counts as other bytes.

// The formats by name.
const (
	formatMillrace = "millrace"
	formatOsiris   = "osiris"
)

// Account breaks a stream's disk usage down by kind. Scripts rely on its JSON.
type Account struct {
	Format   string `json:"format"`
	Folder   string `json:"folder"`
	Segments int    `json:"segments"`

	UserChunks     uint64 `json:"user_chunks"`
	DeltaChunks    uint64 `json:"delta_chunks"`
	SnapshotChunks uint64 `json:"snapshot_chunks"`
	Messages       uint64 `json:"messages"`

	// UserBytes is what consumers receive: the client headers and data of chunks with messages. DeltaBytes
	// and SnapshotBytes count the whole chunks that hold the changed stored offsets, or all of them.
	UserBytes     int64 `json:"user_bytes"`
	FilterBytes   int64 `json:"filter_bytes"`
	TrailerBytes  int64 `json:"trailer_bytes"`
	DeltaBytes    int64 `json:"delta_bytes"`
	SnapshotBytes int64 `json:"snapshot_bytes"`
	IndexBytes    int64 `json:"index_bytes"`
	// OtherBytes covers headers, footers, manifests and anything else. All kinds add up to
	// DiskBytes.
	OtherBytes int64 `json:"other_bytes"`
	DiskBytes  int64 `json:"disk_bytes"`
}

// TrackingBytes returns the total of trailers, deltas and snapshots.
func (a *Account) TrackingBytes() int64 { return a.TrailerBytes + a.DeltaBytes + a.SnapshotBytes }

// countOther sets OtherBytes to the bytes that belong to no other kind.
func (a *Account) countOther() {
	a.OtherBytes = a.DiskBytes - a.UserBytes - a.FilterBytes - a.TrackingBytes() - a.IndexBytes
}

// errNoStream means that no subfolder holds the stream's files in a known format.
var errNoStream = errors.New("no files of the stream")

// triesMax bounds the attempts to read a folder while compaction or retention removes its files.
const triesMax = 5

// AccountOf finds a stream's files below dir and measures them. Millrace names the folder after the hash
// of logName. Osiris names it after name, the name that clients use.
//
// Errors: errNoStream, *formatError and I/O errors.
func AccountOf(dir, logName, name string) (Account, error) {
	found, err := find(dir, logName, name)
	if err != nil {
		return Account{}, err
	}
	var a Account
	for range triesMax {
		if a, err = found.read(found.path); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if err != nil {
		return Account{}, fmt.Errorf("account for %s: %w", found.path, err)
	}
	a.Folder = found.path
	a.countOther()
	return a, nil
}

// folder is a stream's folder and the function that reads its format.
type folder struct {
	path string
	read func(dir string) (Account, error)
}

// find looks for the stream's folder. If several streams have had that name, it takes the one modified last.
func find(dir, logName, name string) (folder, error) {
	var best folder
	var changed int64
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() {
			if errors.Is(err, fs.ErrNotExist) && path != dir {
				return nil // removed during the walk
			}
			return err
		}
		read := formatOf(path, logName, name)
		if read == nil {
			return nil
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		if at := info.ModTime().UnixNano(); best.read == nil || at > changed {
			best = folder{path, read}
			changed = at
		}
		return filepath.SkipDir
	})
	if err == nil && best.read == nil {
		err = fmt.Errorf("%w %q below %s", errNoStream, name, dir)
	}
	return best, err
}

// formatOf returns the function that reads dir, or nil if dir does not belong to the stream.
func formatOf(dir, logName, name string) func(string) (Account, error) {
	base := filepath.Base(dir)
	if hash, _, ok := segfile.ParseDirName(base); ok && hash == segfile.Hash(logName) {
		return readMillrace
	}
	if strings.Contains(base, "_"+osirisName(name)+"_") && holdsOsiris(dir) {
		return readOsiris
	}
	return nil
}

// sizes returns the sorted paths that end in suffix, the total size of all files, and the total for
// each extension.
func sizes(dir, suffix string) (list []string, all int64, of map[string]int64, err error) {
	entries, err := os.ReadDir(dir)
	of = map[string]int64{}
	for _, e := range entries {
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, 0, nil, err
		}
		if !info.Mode().IsRegular() {
			continue
		}
		all += info.Size()
		of[filepath.Ext(e.Name())] += info.Size()
		if strings.HasSuffix(e.Name(), suffix) {
			list = append(list, filepath.Join(dir, e.Name()))
		}
	}
	slices.Sort(list)
	return list, all, of, err
}
