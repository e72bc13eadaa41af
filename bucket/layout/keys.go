// Package layout names the objects in a bucket, and decides from their keys alone.
//
// It is pure: it makes no request and reads no clock. JudgeLeases says whether a cluster may use its folder,
// Assess what is missing, Sweep what may be deleted, and PlanResume how a stream continues after a conflict or
// damage. Package saving carries these decisions out. ../FORMAT.md describes the keys and argues the rules.
//
// All keys here are relative to a cluster's folder.
package layout

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// The prefixes of the kinds of keys. A list shows all restore points before the parts that they need.
const (
	AsidePrefix         = "aside/"
	LeasesPrefix        = "claims/"
	RestorePointsPrefix = "cuts/" // "cut" is the stored name of a restore point
	LeftPrefix          = "left/"
	ManifestsPrefix     = "manifests/"
	PartsPrefix         = "parts/"
)

// ClusterName returns the name of a cluster's folder.
func ClusterName(random uint64) string { return fmt.Sprintf("%016x", random) }

// IsCluster reports whether a name can be that of a cluster's folder.
func IsCluster(name string) bool {
	n, err := strconv.ParseUint(name, 16, 64)
	return err == nil && ClusterName(n) == name
}

// Seal ends the key of a file. So a key always names the same bytes, and a list shows a file that was truncated.
type Seal struct {
	Size     int64
	Checksum uint32 // the file's last CRC
}

func (s Seal) text() string { return fmt.Sprintf("%010d-%08x", s.Size, s.Checksum) }

// Part is a stream file with the chunks from First up to Next.
//
// Parts may overlap. A reader takes the part with the highest Epoch that holds its offset. An upload
// may arrive after its stream has lost those messages, and has given their offsets to others.
type Part struct {
	Stream      chunk.Incarnation
	Next, First chunk.Offset
	Time        chunk.Timestamp // of the last chunk
	Totals      catalog.Totals  // running totals at Next
	Digest      chunk.Digest    // the log's running digest at Next
	Epoch       chunk.Epoch     // of the leader that wrote it
	Seal
	Generation catalog.Generation
}

// Key returns the part's key.
func (p Part) Key() string {
	return fmt.Sprintf("%s%020d-%020d-%015d-%020d-%020d-%s-%020d-%s",
		PartsIn(p.Stream, p.Generation), p.Next, p.First, p.Time, p.Totals.Bytes, p.Totals.Messages, p.Digest, p.Epoch, p.text())
}

// Range returns the offsets that the part has.
func (p Part) Range() Range { return Range{p.First, p.Next} }

// PartsOf returns the prefix of a stream's parts, of all generations.
func PartsOf(stream chunk.Incarnation) string { return PartsPrefix + stream.String() + "/" }

// PartsIn returns the prefix of one generation's parts. With that of the first generation, a list ends with all others.
func PartsIn(stream chunk.Incarnation, g catalog.Generation) string {
	return PartsOf(stream) + generationText(g)
}

// PartsAfter returns a text that sorts before exactly those parts of a generation whose Next is above an offset.
func PartsAfter(stream chunk.Incarnation, g catalog.Generation, o chunk.Offset) string {
	return fmt.Sprintf("%s%020d.", PartsIn(stream, g), o)
}

// RestorePoint is a stream file with a stream's state at one moment. The stream then had the offsets from
// First up to Next. Parts hold those below From, and the restore point holds the rest.
type RestorePoint struct {
	Stream            chunk.Incarnation
	Epoch             chunk.Epoch
	ClockMillis       int64 // catalog.Bucket.ClockMillis; it rises with each restore point of an epoch
	Time              chunk.Timestamp
	First, From, Next chunk.Offset
	Digest            chunk.Digest // the log's running digest at Next
	Seal
	// Generation is that of its parts. None of their chunks from Horizon on is thinned.
	Generation catalog.Generation
	Horizon    chunk.Offset
}

// Key returns the restore point's key.
func (p RestorePoint) Key() string {
	generation := generationText(p.Generation)
	if generation != "" {
		generation += fmt.Sprintf("%020d-", p.Horizon)
	}
	return fmt.Sprintf("%s%015d-%020d-%020d-%020d-%s-%s%s", RestorePointsFrom(p.Stream, p.Place()), p.Time, p.First, p.From, p.Next, p.Digest, generation, p.text())
}

// Place returns the sort key of the restore point among those of its stream.
func (p RestorePoint) Place() catalog.SavedRestorePoint {
	return catalog.SavedRestorePoint{Epoch: p.Epoch, ClockMillis: p.ClockMillis}
}

// RestorePointsOf returns the prefix of a stream's restore points.
func RestorePointsOf(stream chunk.Incarnation) string {
	return RestorePointsPrefix + stream.String() + "-"
}

// RestorePointsFrom returns a text that sorts before a restore point and all later ones.
func RestorePointsFrom(stream chunk.Incarnation, c catalog.SavedRestorePoint) string {
	return fmt.Sprintf("%s%020d-%015d-", RestorePointsOf(stream), c.Epoch, c.ClockMillis)
}

// Manifest is the manifest of a backup, with the definitions at one moment.
type Manifest struct {
	ClockMillis int64
	Time        chunk.Timestamp
	Seal
}

// ReasonRestoring marks a stream that a manifest leaves out because its restore has not finished,
// as opposed to one that is not saved at all.
const ReasonRestoring = "its restore had not finished"

// Key returns the manifest's key.
func (m Manifest) Key() string {
	return fmt.Sprintf("%s%015d-%015d-%s", ManifestsPrefix, m.ClockMillis, m.Time, m.text())
}

// LeaseKey returns the key of a lease: the object that a cluster keeps replacing to show that it owns its folder.
func LeaseKey(c catalog.Lease) string {
	return fmt.Sprintf("%s%020d-%016x", LeasesPrefix, c.Serial, c.Random)
}

// LeftKey returns the key of a mark, which says that a take-over has left the folder. It holds until a lease has a higher serial.
func LeftKey(serial uint64) string { return fmt.Sprintf("%s%020d", LeftPrefix, serial) }

// Each parser takes only a key that it would write the same way, and whose numbers make sense.

// ParsePart reverses Part.Key.
func ParsePart(key string) (Part, bool) {
	f := fieldsOf(strings.Replace(strings.TrimPrefix(key, PartsPrefix), "/", "-", 1))
	stream := chunk.Incarnation(f.hex())
	generation, _ := f.generation()
	p := Part{
		Stream: stream, Generation: generation, Next: chunk.Offset(f.count()), First: chunk.Offset(f.count()), Time: chunk.Timestamp(f.millis()),
		Totals: catalog.Totals{Bytes: f.count(), Messages: f.count()}, Digest: chunk.Digest(f.hex()), Epoch: chunk.Epoch(f.count()), Seal: f.seal(),
	}
	return p, p.First < p.Next && p.Key() == key
}

// ParseRestorePoint reverses RestorePoint.Key.
func ParseRestorePoint(key string) (RestorePoint, bool) {
	f := fieldsOf(strings.TrimPrefix(key, RestorePointsPrefix))
	c := RestorePoint{
		Stream: chunk.Incarnation(f.hex()), Epoch: chunk.Epoch(f.count()), ClockMillis: f.millis(), Time: chunk.Timestamp(f.millis()),
		First: chunk.Offset(f.count()), From: chunk.Offset(f.count()), Next: chunk.Offset(f.count()), Digest: chunk.Digest(f.hex()),
	}
	if g, found := f.generation(); found {
		c.Generation = g
		c.Horizon = chunk.Offset(f.count())
	}
	c.Seal = f.seal()
	return c, c.Epoch > 0 && c.First <= c.From && max(c.From, c.Horizon) <= c.Next && c.Key() == key
}

// ParseManifest reverses Manifest.Key.
func ParseManifest(key string) (Manifest, bool) {
	f := fieldsOf(strings.TrimPrefix(key, ManifestsPrefix))
	m := Manifest{ClockMillis: f.millis(), Time: chunk.Timestamp(f.millis()), Seal: f.seal()}
	return m, m.Key() == key
}

// ParseLease reverses LeaseKey.
func ParseLease(key string) (catalog.Lease, bool) {
	f := fieldsOf(strings.TrimPrefix(key, LeasesPrefix))
	c := catalog.Lease{Serial: f.count(), Random: f.hex()}
	return c, c.Random != 0 && LeaseKey(c) == key
}

// ParseLeft reverses LeftKey.
func ParseLeft(key string) (serial uint64, _ bool) {
	serial = fieldsOf(strings.TrimPrefix(key, LeftPrefix)).count()
	return serial, serial > 0 && LeftKey(serial) == key
}

// fields reads the numbers between the hyphens of a key. A malformed number reads as 0. Formatting the result then
// gives a different key, which shows that the key is invalid.
type fields struct{ rest string }

func fieldsOf(text string) *fields { return &fields{text} }

func (f *fields) number(base int, most uint64) uint64 {
	var text string
	text, f.rest, _ = strings.Cut(f.rest, "-")
	if n, err := strconv.ParseUint(text, base, 64); err == nil && n <= most {
		return n
	}
	return 0
}

func (f *fields) hex() uint64   { return f.number(16, math.MaxUint64) }
func (f *fields) count() uint64 { return f.number(10, math.MaxInt64) }
func (f *fields) millis() int64 { return int64(f.number(10, 1e15-1)) }
func (f *fields) seal() Seal {
	return Seal{int64(f.number(10, 1e10-1)), uint32(f.number(16, math.MaxUint32))}
}
