package segfile

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// The names below a data directory (FORMAT.md section 4).
const (
	StreamsDir    = "streams"
	JournalDir    = "journal"
	QuarantineDir = "quarantine"
	LockName      = "LOCK"
	TrialName     = "TRIAL"

	JournalName    = "JOURNAL"
	ManifestName   = "MANIFEST"
	CheckpointName = "CHECKPOINT"
	SegmentSuffix  = ".seg"
	IndexSuffix    = ".idx"
	TimesSuffix    = ".tim"
	TempSuffix     = ".tmp"
	RemovedSuffix  = ".removed"
)

// Only the node's user may read messages. The files have strict permissions too, because the
// folders' may not apply: in a backup, on a volume with another owner, or in a directory
// opened to a group. Parents of the data directory may hold other users' files.
const (
	DirPerm    = 0o700
	FilePerm   = 0o600
	ParentPerm = 0o755
)

// Folders returns the names of the folders that a store keeps in its data directory.
func Folders() []string { return []string{StreamsDir, QuarantineDir, JournalDir} }

// HashLength is the number of hex digits that stand for a stream's name in the
// name of its directory.
const HashLength = 16

// Hash returns what stands for a stream's name in the name of its directory.
// Clients choose names; they never become part of a path.
func Hash(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:HashLength/2])
}

// DirName returns the name of a stream's directory.
func DirName(name string, inc chunk.Incarnation) string { return Hash(name) + "-" + inc.String() }

// ParseDirName takes the name of a stream's directory apart.
func ParseDirName(dir string) (hash string, inc chunk.Incarnation, ok bool) {
	if len(dir) != HashLength+1+16 || dir[HashLength] != '-' || strings.ToLower(dir) != dir {
		return "", 0, false
	}
	hash = dir[:HashLength]
	if _, err := hex.DecodeString(hash); err != nil {
		return "", 0, false
	}
	n, err := strconv.ParseUint(dir[HashLength+1:], 16, 64)
	return hash, chunk.Incarnation(n), err == nil
}

// SegmentFile returns the name of a segment's file.
func SegmentFile(n manifest.Name) string { return n.String() + SegmentSuffix }

// IndexFile returns the name of a segment's index file.
func IndexFile(n manifest.Name) string { return n.String() + IndexSuffix }

// TimesFile returns the name of a segment's time index.
func TimesFile(n manifest.Name) string { return n.String() + TimesSuffix }

// ParseFile takes the name of a segment's or index's file apart. Only the exact
// form that this program writes is ours.
func ParseFile(file string) (n manifest.Name, suffix string, ok bool) {
	suffix = path.Ext(file)
	if suffix != SegmentSuffix && suffix != IndexSuffix && suffix != TimesSuffix {
		return n, "", false
	}
	lsn, generation, found := strings.Cut(strings.TrimSuffix(file, suffix), ".")
	if !found || len(lsn) != 20 {
		return n, "", false
	}
	first, err := strconv.ParseUint(lsn, 10, 64)
	if err != nil {
		return n, "", false
	}
	g, err := strconv.ParseUint(generation, 10, 32)
	if err != nil || first == 0 {
		return n, "", false
	}
	n = manifest.Name{FirstLSN: chunk.LSN(first), Generation: uint32(g)}
	return n, suffix, fmt.Sprintf("%s%s", n, suffix) == file
}

// IsTemporary reports whether a file is the leftover of an interrupted replacement. Nothing
// relies on its content.
func IsTemporary(file string) bool {
	base, ok := strings.CutSuffix(file, TempSuffix)
	if !ok {
		return false
	}
	_, _, ours := ParseFile(base)
	return ours || base == ManifestName || base == CheckpointName
}

// CompareNames orders segments by first LSN, then by generation, which rises with each
// rewrite.
func CompareNames(a, b manifest.Name) int {
	if c := cmp.Compare(a.FirstLSN, b.FirstLSN); c != 0 {
		return c
	}
	return cmp.Compare(a.Generation, b.Generation)
}
