package archive

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// Manifest lists the parts of a complete backup.
type Manifest struct {
	Time    time.Time `json:"time"`
	Streams []Entry   `json:"streams"`
	Skipped []Skipped `json:"skipped_streams,omitempty"`
	// Stale means that the metadata had no majority, so the newest streams and definitions may be missing.
	Stale bool `json:"stale_metadata,omitempty"`
	// Definitions has the virtual hosts, users, permissions, limits, streams and super streams
	// in the form of a definitions file.
	Definitions json.RawMessage `json:"definitions"`
	// Version covers the definitions and all stream files. An older release would otherwise take
	// a newer stream file for a damaged one.
	Version Version `json:"-"`
}

// Skipped names a stream or a super stream that a backup lacks.
type Skipped struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	Super bool   `json:"super,omitempty"`
	// Reason follows the word "because". It is empty if --skip-stream left the stream out.
	Reason string `json:"reason,omitempty"`
}

// Entry identifies one stream file of a backup.
type Entry struct {
	VHost       string            `json:"vhost"`
	Name        string            `json:"name"`
	Incarnation chunk.Incarnation `json:"incarnation"`
	Checksum    uint32            `json:"checksum"`
	// Restored means that a restore or an import has made the stream.
	Restored bool `json:"restored,omitempty"`
	// Aligned means that the stream's stored offsets were read before the end of any stream of the backup.
	Aligned bool `json:"aligned_offsets,omitempty"`
	// AtCutoff means that the stream ends at the same moment as the others that have this mark.
	AtCutoff bool `json:"at_cutoff,omitempty"`
	// MayLack is set in a bucket's manifest if the stream is no longer saved. It says why.
	MayLack string `json:"may_lack,omitempty"`
}

// StreamSuffix ends the name of each stream file in a backup.
const StreamSuffix = ".stream"

// File returns the name of the entry's file. The stream's name is only a hint for people. The
// incarnation makes the result unique, also where a file system ignores case.
func (e *Entry) File() string {
	hint := strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' {
			return r
		}
		return '_'
	}, e.Name)
	return fmt.Sprintf("%.64s-%s%s", hint, e.Incarnation, StreamSuffix)
}

// Write writes the manifest as a file.
func (m *Manifest) Write(w io.Writer) error {
	e := newEncoder(w, m.Version)
	e.json(kindManifest, m)
	return e.err
}

// ReadManifest reverses Write.
func ReadManifest(file io.Reader) (*Manifest, error) {
	d, kind, payload, err := firstRecord(file)
	if err != nil {
		return nil, err
	}
	m := Manifest{Version: d.version}
	if kind != kindManifest || json.Unmarshal(payload, &m) != nil {
		return nil, d.bad("this is not the manifest of a backup")
	}
	return &m, d.expectEnd()
}
