package restoring

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Listing holds the keys of a Source. Unlike a layout.Inventory it keeps unreadable objects in
// order among the sound ones, so that a restore never silently falls back on an earlier object.
type Listing struct {
	aside bool
	own   layout.Inventory
	// shared lists the main folder if own lists aside/, where `bucket resume` moves the objects that
	// it gives up. Restore points in aside/ still need the main folder's parts.
	shared layout.Inventory
	// givenUp lists aside/ if own lists the main folder.
	givenUp  layout.Inventory
	hasAside bool
	bytes    uint64 // of the objects in own
}

func (l *Listing) add(o objects.Object) {
	key, aside := strings.CutPrefix(o.Key, layout.AsidePrefix)
	l.hasAside = l.hasAside || aside
	if aside == l.aside {
		l.own.Add(key, o.Size)
		l.bytes += uint64(o.Size)
	} else if l.aside {
		l.shared.Add(key, o.Size)
	} else {
		l.givenUp.Add(key, o.Size)
	}
}

func (l *Listing) pathOf(key string) string {
	if l.aside {
		return layout.AsidePrefix + key
	}
	return key
}

func (l *Listing) streams() []chunk.Incarnation { return l.own.Streams() }

func flawOf(flaws []layout.Flaw, key string) string {
	if at := slices.IndexFunc(flaws, func(f layout.Flaw) bool { return f.Key == key }); at >= 0 {
		return flaws[at].Why
	}
	return ""
}

// withFlawed returns sound and flawed objects of one kind, in the order of their keys.
func withFlawed[T interface{ Key() string }](sound []T, flaws []layout.Flaw, parse func(string) (T, bool)) []T {
	if len(flaws) == 0 {
		return sound
	}
	all := slices.Clone(sound)
	for _, f := range flaws {
		if o, ok := parse(f.Key); ok {
			all = append(all, o)
		}
	}
	slices.SortFunc(all, func(a, b T) int { return cmp.Compare(a.Key(), b.Key()) })
	return all
}

func (l *Listing) manifests() []layout.Manifest {
	return withFlawed(l.own.Manifests, l.own.Flawed, layout.ParseManifest)
}

// A piece is a part or a restore point. If it has neither, it stands for an offset gap.
type piece struct {
	// Range holds the offsets of the object. In a plan it holds those that are taken from it.
	layout.Range
	part         *layout.Part
	restorePoint *layout.RestorePoint
	time         chunk.Timestamp
	epoch        chunk.Epoch
	aside        bool
	flaw         string
	// known, if set, has the wanted chunks, so the object need not be read again.
	known *content
	// rank says which of several objects with the same offset is read. The lowest wins, and then the highest epoch.
	rank int
}

const (
	rankChosenRestorePoint = iota
	rankOwn
	rankShared
	rankNextGeneration
	rankFlawed
)

// compare sorts the preferred piece first. A part beats a restore point of its epoch, because it lasts longer.
func (p piece) compare(q piece) int {
	isRestorePoint := func(p piece) int {
		if p.restorePoint != nil {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(p.rank, q.rank), cmp.Compare(q.epoch, p.epoch), isRestorePoint(p)-isRestorePoint(q), cmp.Compare(q.Next, p.Next))
}

func (p *piece) isGap() bool { return p.part == nil && p.restorePoint == nil }

func (p *piece) damage(why string) *Damage {
	d := &Damage{Range: p.Range, Why: why}
	if p.restorePoint != nil {
		d.Key = p.restorePoint.Key()
	} else if p.part != nil {
		d.Key = p.part.Key()
	}
	if p.aside {
		d.Key = layout.AsidePrefix + d.Key
	}
	return d
}

func (p piece) checked(flaws []layout.Flaw, key func() string) piece {
	if len(flaws) > 0 {
		p.flaw = flawOf(flaws, key())
	}
	if p.flaw != "" {
		p.rank = rankFlawed
	}
	return p
}

func partsOf(o *layout.Objects, aside bool, rank int) (pieces []piece) {
	for _, p := range withFlawed(o.AllParts(), o.Flawed, layout.ParsePart) {
		one := piece{Range: p.Range(), part: &p, time: p.Time, epoch: p.Epoch, aside: aside, rank: rank}
		pieces = append(pieces, one.checked(o.Flawed, p.Key))
	}
	return pieces
}

func (p *piece) generation() catalog.Generation {
	if p.part != nil {
		return p.part.Generation
	}
	return p.restorePoint.Generation
}

// inGeneration returns the objects of one generation.
func inGeneration(g catalog.Generation, objects []piece) []piece {
	return slices.DeleteFunc(slices.Clone(objects), func(o piece) bool { return o.generation() != g })
}

// parts returns those of all generations.
func (l *Listing) parts(stream chunk.Incarnation) []piece {
	return partsOf(l.own.Of(stream), l.aside, rankOwn)
}

func (l *Listing) restorePoints(stream chunk.Incarnation) (pieces []piece) {
	o := l.own.Of(stream)
	for _, c := range withFlawed(o.RestorePoints, o.Flawed, layout.ParseRestorePoint) {
		one := piece{Range: layout.Range{First: c.From, Next: c.Next}, restorePoint: &c, time: c.Time, epoch: c.Epoch, aside: l.aside, rank: rankOwn}
		pieces = append(pieces, one.checked(o.Flawed, c.Key))
	}
	return pieces
}

// lastIndex is slices.IndexFunc from the end.
func lastIndex[T any](list []T, is func(T) bool) int {
	for i, v := range slices.Backward(list) {
		if is(v) {
			return i
		}
	}
	return -1
}

// manifestLagMillis is how long a new stream may have restore points before a manifest names it. That normally takes
// one bucket.interval, but the uploads of manifests may have failed for a while.
const manifestLagMillis = 10 * 60 * 1000

// unnamed sorts the streams that existed by a time, and that a manifest does not name. Those that
// were created or undeleted after the manifest come in the order of their age. The rest were deleted.
func (l *Listing) unnamed(m layout.Manifest, named map[chunk.Incarnation]bool, until chunk.Timestamp) (created, deleted []chunk.Incarnation) {
	type span struct{ first, last int64 }
	clocks := map[chunk.Incarnation]span{}
	now := m.ClockMillis
	for _, i := range l.streams() {
		points := l.restorePoints(i)
		if at := lastIndex(points, func(c piece) bool { return c.time <= until }); at >= 0 {
			clocks[i] = span{points[0].restorePoint.ClockMillis, points[at].restorePoint.ClockMillis}
			now = max(now, clocks[i].last)
		}
	}
	for _, i := range l.streams() {
		clock, existed := clocks[i]
		switch {
		case named[i]:
		case l.aside, l.undeletedAfter(m, i, until), existed && clock.first >= m.ClockMillis && (m.Size == 0 || now-clock.last <= manifestLagMillis):
			created = append(created, i)
		case existed, len(l.restorePoints(i)) == 0:
			deleted = append(deleted, i)
		}
	}
	slices.SortStableFunc(created, func(a, b chunk.Incarnation) int { return cmp.Compare(clocks[a].last, clocks[b].last) })
	return created, deleted
}

// savedLater returns the streams that a manifest does not name, and whose restore points all follow it and a time.
// Some may have existed by then, because an outage delays both the manifest and the first restore point.
func (l *Listing) savedLater(m layout.Manifest, named map[chunk.Incarnation]bool, until chunk.Timestamp) []chunk.Incarnation {
	return slices.DeleteFunc(l.streams(), func(i chunk.Incarnation) bool {
		points := l.restorePoints(i)
		return named[i] || l.aside || len(points) == 0 || points[0].restorePoint.ClockMillis < m.ClockMillis ||
			slices.ContainsFunc(points, func(c piece) bool { return c.time <= until })
	})
}

// Damage is a gap, or an object that can't be read.
type Damage struct {
	// Range holds the offsets that are lost with it. A manifest has none, and a restore point may have none.
	Range layout.Range
	// Key is relative to the cluster's folder, and Why follows it in a sentence. Both are empty for a gap.
	Key, Why string
	// Earlier is the restore point before a damaged one, if any.
	Earlier *layout.RestorePoint
}

func (d *Damage) Error() string {
	switch {
	case d.Key == "":
		return fmt.Sprintf("the bucket lacks %s", d.Range)
	case d.Range.First == d.Range.Next:
		return d.Key + " " + d.Why
	}
	return fmt.Sprintf("%s can't be read: %s %s", d.Range, d.Key, d.Why)
}
