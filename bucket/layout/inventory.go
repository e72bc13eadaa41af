package layout

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Inventory is a parsed list of keys. Every slice is in the order of the keys.
type Inventory struct {
	Leases    []catalog.Lease
	Manifests []Manifest
	Times     []TimeNote
	// Flawed lists the manifests that can't be read, and Foreign the keys that Millrace does not write.
	Flawed  []Flaw
	Foreign []string
	// Aside counts the objects below AsidePrefix, where `bucket resume` moves what it gives up.
	Aside int

	// leftUpTo is the highest serial of a LeftKey, or 0.
	leftUpTo uint64
	streams  map[chunk.Incarnation]*Objects
}

// Objects are those of one stream. Parts are files of chunks, and RestorePoints are snapshots of
// the stream's state. Only Flawed has the objects that can't be read.
type Objects struct {
	Stream chunk.Incarnation
	// Parts are those of Generation, which is the first one unless In has chosen another.
	Generation    catalog.Generation
	Parts         []Part
	OtherParts    []Part
	RestorePoints []RestorePoint
	Flawed        []Flaw
}

// Flaw is an object of ours that can't be read.
type Flaw struct {
	Key string
	Why string
	// Corrupt means that the size is right, so only a read shows the flaw.
	Corrupt bool
}

func (f Flaw) String() string { return f.Key + " " + f.Why }

// Add takes the next entry of a list. An object of the right size exists, whatever its storage class is.
func (v *Inventory) Add(key string, size int64) {
	sound := func(seal Seal, flawed *[]Flaw) bool {
		if size != seal.Size {
			*flawed = append(*flawed, Flaw{Key: key, Why: fmt.Sprintf("has %d bytes instead of %d", size, seal.Size)})
		}
		return size == seal.Size
	}
	switch kind, _, _ := strings.Cut(key, "/"); kind + "/" {
	case AsidePrefix:
		v.Aside++
		return
	case PartsPrefix:
		if p, ok := ParsePart(key); ok {
			if o := v.enter(p.Stream); sound(p.Seal, &o.Flawed) {
				o.addPart(p)
			}
			return
		}
	case RestorePointsPrefix:
		if c, ok := ParseRestorePoint(key); ok {
			if o := v.enter(c.Stream); sound(c.Seal, &o.Flawed) {
				o.RestorePoints = append(o.RestorePoints, c)
			}
			return
		}
	case ManifestsPrefix:
		if m, ok := ParseManifest(key); ok {
			if sound(m.Seal, &v.Flawed) {
				v.Manifests = append(v.Manifests, m)
			}
			return
		}
	case TimesPrefix:
		if n, ok := ParseTimeNote(key); ok {
			v.Times = append(v.Times, n)
			return
		}
	case LeftPrefix:
		if serial, ok := ParseLeft(key); ok {
			v.leftUpTo = max(v.leftUpTo, serial)
			return
		}
	case LeasesPrefix:
		if c, ok := ParseLease(key); ok {
			v.Leases = append(v.Leases, c)
			return
		}
	}
	v.Foreign = append(v.Foreign, key)
}

func (v *Inventory) enter(stream chunk.Incarnation) *Objects {
	if v.streams == nil {
		v.streams = map[chunk.Incarnation]*Objects{}
	}
	if v.streams[stream] == nil {
		v.streams[stream] = &Objects{Stream: stream}
	}
	return v.streams[stream]
}

// Of returns a stream's objects. The result is never nil.
func (v *Inventory) Of(stream chunk.Incarnation) *Objects {
	if o := v.streams[stream]; o != nil {
		return o
	}
	return &Objects{Stream: stream}
}

// Streams returns the streams that have objects, in order.
func (v *Inventory) Streams() []chunk.Incarnation { return slices.Sorted(maps.Keys(v.streams)) }

// Strays describes the keys that belong to no stream, and that nothing deletes.
func (v *Inventory) Strays() (texts []string) {
	for _, f := range v.Flawed {
		texts = append(texts, f.String())
	}
	for _, key := range v.Foreign {
		texts = append(texts, fmt.Sprintf("%.200q is not an object of Millrace", key))
	}
	return texts
}

// LastRestorePoint returns the newest restore point by the order of the keys.
func (o *Objects) LastRestorePoint() (_ RestorePoint, ok bool) {
	if len(o.RestorePoints) == 0 {
		return RestorePoint{}, false
	}
	return o.RestorePoints[len(o.RestorePoints)-1], true
}

// newestClock returns the highest clock of a restore point, or 0. The clock counts the
// milliseconds for which the cluster has held its folder, and never goes back.
func (o *Objects) newestClock() (newest int64) {
	for _, c := range o.RestorePoints {
		newest = max(newest, c.ClockMillis)
	}
	return newest
}

// Keys returns the keys of the restore points, and then those of the parts.
func (o *Objects) Keys() (keys []string) {
	for _, c := range o.RestorePoints {
		keys = append(keys, c.Key())
	}
	for _, p := range o.AllParts() {
		keys = append(keys, p.Key())
	}
	return keys
}

// AllKeys is Keys with the flawed objects.
func (o *Objects) AllKeys() []string {
	keys := o.Keys()
	for _, f := range o.Flawed {
		keys = append(keys, f.Key)
	}
	return keys
}

// Condemn moves the listed objects among some keys to the flawed ones, because reading them has shown damage.
func (o *Objects) Condemn(keys []string) {
	for _, key := range keys {
		listed := o.count()
		if part, is := ParsePart(key); is {
			o.Parts = slices.DeleteFunc(o.Parts, func(p Part) bool { return p == part })
			o.OtherParts = slices.DeleteFunc(o.OtherParts, func(p Part) bool { return p == part })
		} else if point, is := ParseRestorePoint(key); is {
			o.RestorePoints = slices.DeleteFunc(o.RestorePoints, func(c RestorePoint) bool { return c == point })
		}
		if o.count() < listed {
			o.Flawed = append(o.Flawed, Flaw{Key: key, Why: "is damaged", Corrupt: true})
		}
	}
}

func (o *Objects) count() int { return len(o.Parts) + len(o.OtherParts) + len(o.RestorePoints) }

// flawed returns what the keys of the flawed objects say.
func (o *Objects) flawed() (parts []Part, points []RestorePoint) {
	for _, f := range o.Flawed {
		if p, is := ParsePart(f.Key); is {
			parts = append(parts, p)
		} else if c, is := ParseRestorePoint(f.Key); is {
			points = append(points, c)
		}
	}
	return parts, points
}

// Range holds the offsets from First up to Next.
type Range struct {
	First chunk.Offset `json:"first_offset"`
	Next  chunk.Offset `json:"next_offset"`
}

func (r Range) String() string { return fmt.Sprintf("offsets %d to %d", r.First, r.Next-1) }

// Cover chooses parts for the offsets from first up to next, and returns the ranges that no part has.
// All three lists ascend. The chosen parts may overlap, and reach beyond the range.
func Cover(parts []Part, first, next chunk.Offset) (chosen []Part, gaps []Range) {
	for _, p := range slices.Backward(parts) {
		if next <= first || p.Next <= first {
			break
		}
		if p.Next < next {
			gaps = append(gaps, Range{p.Next, next})
			next = p.Next
		}
		if p.First < next {
			chosen = append(chosen, p)
			next = p.First
		}
	}
	if first < next {
		gaps = append(gaps, Range{first, next})
	}
	slices.Reverse(chosen)
	slices.Reverse(gaps)
	return chosen, gaps
}

// Holder returns the part from which an offset is read: the first one of the highest epoch that has it.
func Holder(parts []Part, o chunk.Offset) (best Part, found bool) {
	for _, p := range parts {
		if p.First <= o && o < p.Next && (!found || p.Epoch > best.Epoch) {
			best = p
			found = true
		}
	}
	return best, found
}

func gapsOf(parts []Part, first, next chunk.Offset) []Range {
	_, gaps := Cover(parts, first, next)
	return gaps
}

// keptRestorePoints returns the restore points that the sweep keeps: the last one for which old is
// true, and all later ones.
func (o *Objects) keptRestorePoints(old func(clockMillis int64) bool) []RestorePoint {
	kept := o.RestorePoints
	for len(kept) > 1 && old(kept[1].ClockMillis) {
		kept = kept[1:]
	}
	return kept
}

// Lacks reports whether a restore point that was written before the list is missing, and has no successor.
func (o *Objects) Lacks(point catalog.SavedRestorePoint) bool {
	last, _ := o.LastRestorePoint()
	return last.Place().Compare(point) < 0
}
