package identity

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/google/renameio/v2"

	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/segstore/vfs"
)

// An identity is written twice, to node.json and to a copy beside it. Its last line
// is a checksum (CRC-32C) of all before it:
//
//	{
//	  "format": 1,
//	  …
//	  "change": 7,
//	  "sum": "0f3a55c1"
//	}
//
// The copy is written first, so it is never older. Release 0.1 wrote no sum, no change
// and no copy. A file without a sum is accepted if it has no unknown field. That release
// in turn ignores the new fields.
const (
	// File is the identity's name in the data directory.
	File     = "node.json"
	copyFile = "node.json.copy"
)

var (
	errDamaged = errors.New("damaged")
	sumLine    = regexp.MustCompile(`,\n  "sum": "([0-9a-f]{8})"\n}\s*$`)
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

func (id Identity) encode() ([]byte, error) {
	text, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode node identity: %w", err)
	}
	text = bytes.TrimSuffix(text, []byte("\n}"))
	return fmt.Appendf(text, ",\n  \"sum\": \"%08x\"\n}\n", crc32.Checksum(text, castagnoli)), nil
}

// decode parses an identity. It returns an errDamaged for text that no release writes.
func decode(text []byte) (id Identity, err error) {
	strict := json.NewDecoder(bytes.NewReader(text))
	if at := sumLine.FindSubmatchIndex(text); at != nil {
		if sum := fmt.Sprintf("%08x", crc32.Checksum(text[:at[0]], castagnoli)); sum != string(text[at[2]:at[3]]) {
			return id, fmt.Errorf("%w: its checksum does not match", errDamaged)
		}
	} else {
		strict.DisallowUnknownFields() // this also catches damage to the name "sum"
	}
	if err := strict.Decode(&id); err != nil {
		return id, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if _, err := strict.Token(); !errors.Is(err, io.EOF) {
		return id, fmt.Errorf("%w: more follows behind its end", errDamaged)
	}
	return id, nil
}

// Write stores the identity. A crash leaves either the old or the new one.
func (id *Identity) Write(dir string) error {
	next := *id
	next.Change++
	text, err := next.encode()
	if err != nil {
		return err
	}
	for _, name := range []string{copyFile, File} {
		if err := renameio.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			return fmt.Errorf("write node identity: %w", err)
		}
	}
	*id = next
	return vfs.OS{}.SyncDir(dir)
}

// refresh rewrites the identity unless both files already hold it in this release's form.
func (id *Identity) refresh(dir string) error {
	want, err := id.encode()
	if err != nil {
		return err
	}
	for _, name := range []string{File, copyFile} {
		if text, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !bytes.Equal(text, want) {
			return id.Write(dir)
		}
	}
	return nil
}

// Load reads a data directory's identity. If the file is damaged or comes from another
// directory, the error is an ErrMismatch that names the repair. For a new directory it is
// an fs.ErrNotExist.
func Load(dir string) (Identity, error) {
	path := filepath.Join(dir, File)
	copyPath := filepath.Join(dir, copyFile)
	id, err := readFile(path)
	kept, keptErr := readFile(copyPath)
	restore := fmt.Sprintf("its copy is sound; put that back and start again: cp %s %s", copyPath, path)
	_, raftErr := os.Stat(filepath.Join(dir, raftstore.Folder))
	switch {
	case err == nil && keptErr != nil:
		return id, nil
	case err == nil && (id.Node != kept.Node || id.directory() != kept.directory() && id.Disk != kept.Disk):
		return id, fmt.Errorf("%w: %s is from another data directory, of node %q; this directory is node %q's, and %s",
			ErrMismatch, path, id.Node, kept.Node, restore)
	case err == nil:
		return newer(id, kept), nil
	case errors.Is(err, fs.ErrNotExist) && raftErr != nil:
		return id, err
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%s is missing, though its node has run", path)
	case !errors.Is(err, errDamaged):
		return id, err
	}
	if keptErr != nil {
		restore = LostMetadata(dir)
	}
	return id, fmt.Errorf("%w: %w; %s", ErrMismatch, err, restore)
}

// LostMetadata says what to do about a directory that has lost its identity or the
// metadata.
func LostMetadata(dir string) string { return raftstore.Remedy(dir) }

func readFile(path string) (Identity, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return Identity{}, fmt.Errorf("read node identity: %w", err)
	}
	id, err := decode(text)
	if err != nil {
		return Identity{}, fmt.Errorf("%s is %w", path, err)
	}
	return id, nil
}

// newer chooses between an identity and its copy. They differ after a crash between the
// two writes, or when somebody has restored an old file. An old file must not make the
// node found or join its cluster a second time. An older release updates the file but not
// the copy.
func newer(id, kept Identity) Identity {
	if id.Change == 0 {
		id.Founding = id.Founding && kept.Founding
		id.Joining = id.Joining && kept.Joining
		id.Directory = kept.Directory
		id.Since = kept.Since
		id.Change = kept.Change
		return id
	}
	if kept.Change > id.Change {
		return kept
	}
	return id
}

// directory returns an id of the data directory that stays the same when Disk changes.
func (id Identity) directory() string { return cmp.Or(id.Directory, id.Disk) }
