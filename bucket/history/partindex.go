package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// pageKeys is the number of keys in one list request. Each key names a part: an uploaded file of
	// chunks. Only overlaps of very small parts need pageKeysMax.
	pageKeys    = 32
	pageKeysMax = 1000 - spareKeys
	// spareKeys more are listed, because a late upload sorts before the longer part that is read in its place.
	spareKeys = 8
	// listedMax is how many parts may be added before the cache forgets those of which it holds no block. That keeps
	// the memory independent of the length of a stream's history.
	listedMax = 1024
	// seekPointsMax bounds the remembered seek points of a part.
	seekPointsMax = 128
	// quietFor is how long a stream is not read ahead after a failure.
	quietFor = time.Second
)

// label is the cache key of a stream's parts. It includes an epoch, because other parts may hold
// an offset after `bucket resume`, or after saving was turned on again.
type label struct {
	stream     chunk.Incarnation
	since      chunk.Epoch
	generation catalog.Generation
}

func labelOf(s *catalog.Stream) label {
	return label{stream: s.Incarnation, since: s.Stored.Since, generation: s.Stored.Generation}
}

// partIndex caches the recently listed parts of a stream. An evicted index or part still serves the cursors that
// hold it.
type partIndex struct {
	label  label
	folder objects.Store

	parts      []*part // by Next
	listing    bool    // ahead of a reader
	quietUntil time.Time
}

// part is an object, with what loads have found in it.
type part struct {
	layout.Part
	index *partIndex

	seekPoints []seekPoint // in order; the first is the object's start
	blocks     []*block
	loading    *load          // one at a time, so that readers share it
	changed    wait.Broadcast // announces a block, or the end of a load
	gone       bool
}

// seekPoint is where a load can begin.
type seekPoint struct {
	archive.RecordStart
	offset chunk.Offset    // at which the next chunk starts
	before chunk.Timestamp // of the previous chunk, or 0
}

func (c *cache) partIndexOf(l label, folder objects.Store) *partIndex {
	if c.indexes[l] == nil {
		c.indexes[l] = &partIndex{label: l, folder: folder}
	}
	return c.indexes[l]
}

// after returns the index of the first part that ends after an offset.
func (x *partIndex) after(o chunk.Offset) int {
	at, _ := slices.BinarySearchFunc(x.parts, o+1, func(p *part, next chunk.Offset) int { return cmp.Compare(p.Next, next) })
	return at
}

// holding returns the part that contains offset o, or nil. x may be nil. Parts may overlap, so it checks all that end
// after o, and takes the one with the highest epoch.
func (x *partIndex) holding(o chunk.Offset) (best *part) {
	if x == nil {
		return nil
	}
	for _, p := range x.parts[x.after(o):] {
		if p.First <= o && (best == nil || p.Epoch > best.Epoch) {
			best = p
		}
	}
	return best
}

func (x *partIndex) add(listed layout.Part) {
	at := x.after(listed.Next - 1)
	for ; at < len(x.parts) && x.parts[at].Next == listed.Next; at++ {
		if x.parts[at].Part == listed {
			return
		}
	}
	x.parts = slices.Insert(x.parts, at, &part{Part: listed, index: x, seekPoints: []seekPoint{{offset: listed.First}}})
}

func (p *part) forget() {
	p.gone = true
	p.index.parts = slices.DeleteFunc(p.index.parts, func(other *part) bool { return other == p })
}

func (c *cache) tidy() {
	c.listed = 0
	maps.DeleteFunc(c.indexes, func(_ label, s *partIndex) bool {
		s.parts = slices.DeleteFunc(s.parts, func(p *part) bool { return len(p.blocks) == 0 && p.loading == nil })
		return len(s.parts) == 0
	})
}

func (p *part) holds(o chunk.Offset) bool { return p != nil && !p.gone && p.First <= o && o < p.Next }

func (p *part) find(w wantedChunk) *block {
	if at := slices.IndexFunc(p.blocks, func(b *block) bool { return b.has(w) }); at >= 0 {
		return p.blocks[at]
	}
	return nil
}

// remember adds a seek point. If the part has too many, it drops every second one.
func (p *part) remember(at seekPoint) {
	if len(p.seekPoints) >= seekPointsMax {
		for i := range seekPointsMax / 2 {
			p.seekPoints[i] = p.seekPoints[2*i]
		}
		p.seekPoints = p.seekPoints[:seekPointsMax/2]
	}
	i, found := slices.BinarySearchFunc(p.seekPoints, at.offset, func(q seekPoint, o chunk.Offset) int { return cmp.Compare(q.offset, o) })
	if !found && at.offset < p.Next {
		p.seekPoints = slices.Insert(p.seekPoints, i, at)
	}
}

// errMissing means that the store has answered, and has no sound part with an offset.
var errMissing = errors.New("no part in the bucket has it")

// locate returns the part that contains offset o, and lists the bucket if that part is not cached. below is a lower
// bound for the start of the local log.
func (c *cache) locate(ctx context.Context, l label, folder objects.Store, o, below chunk.Offset) (_ *part, err error) {
	known := func() *part {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.indexes[l].holding(o)
	}
	if p := known(); p != nil {
		return p, nil
	}
	if err := enter(ctx, c.requests); err != nil {
		return nil, fmt.Errorf("offset %d: %w", o, err)
	}
	defer func() { <-c.requests }()
	if p := known(); p != nil { // another reader has listed it meanwhile
		return p, nil
	}
	ctx = c.settledBelow(ctx, l, below)
	defer func() { c.noteMiss(l, err) }()
	for _, limit := range []int{pageKeys, pageKeysMax} {
		page, more, err := listParts(ctx, folder, l, o, limit)
		if err != nil {
			return nil, fmt.Errorf("offset %d: %w", o, err)
		}
		if p := c.indexParts(l, folder, cacheableParts(page.Parts, more, o, below), o); p != nil {
			return p, nil
		}
		for _, flaw := range page.Flawed {
			if p, _ := layout.ParsePart(flaw.Key); p.First <= o {
				return nil, &rangeError{p.Range(), fmt.Errorf("%w: %s", errDamaged, flaw)}
			}
		}
		if len(page.Parts) > 0 && (!more || limit == pageKeysMax) {
			first := slices.MinFunc(page.Parts, func(a, b layout.Part) int { return cmp.Compare(a.First, b.First) }).First
			return nil, &rangeError{layout.Range{First: o, Next: first}, errMissing}
		}
		if !more {
			break
		}
	}
	return nil, fmt.Errorf("offset %d: %w", o, errMissing)
}

// settledBelow tells the store that the parts before the log's start are complete.
func (c *cache) settledBelow(ctx context.Context, l label, below chunk.Offset) context.Context {
	version := [2]uint64{uint64(l.since), c.missesOf(l).Load()}
	return objects.WithSettled(ctx, objects.Settled{Through: path.Base(layout.PartsAfter(l.stream, l.generation, below)), Version: version})
}

// noteMiss withdraws that promise if a part is missing or corrupt, because it may be put back or replaced.
func (c *cache) noteMiss(l label, err error) {
	if errors.Is(err, errMissing) || errors.Is(err, errDamaged) {
		c.missesOf(l).Add(1)
	}
}

func (c *cache) missesOf(l label) *atomic.Uint64 {
	return &c.misses[uint64(l.stream)%uint64(len(c.misses))]
}

// cacheableParts returns the parts of a listed page that are safe to cache. Where parts overlap, the one with the highest
// epoch must be read. So it drops a part that a listed one of a higher epoch overlaps. It also drops those that
// an unlisted one may overlap: the last parts of a full page, and those that reach into the local log. It always
// keeps the part from which offset o must be read.
func cacheableParts(parts []layout.Part, more bool, o, below chunk.Offset) (kept []layout.Part) {
	holder, _ := layout.Holder(parts, o)
	for i, p := range parts {
		outranked := slices.ContainsFunc(parts, func(q layout.Part) bool { return q.Epoch > p.Epoch && q.First < p.Next && p.First < q.Next })
		if p == holder || !outranked && p.Next <= below && (!more || i < len(parts)-spareKeys) {
			kept = append(kept, p)
		}
	}
	return kept
}

// indexParts adds parts, and returns the one with an offset, or nil.
func (c *cache) indexParts(l label, folder objects.Store, parts []layout.Part, o chunk.Offset) *part {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.listed > listedMax {
		c.tidy()
	}
	s := c.partIndexOf(l, folder)
	c.listed += len(parts)
	for _, p := range parts {
		s.add(p)
	}
	return s.holding(o)
}

// listAhead looks for a part that a reader will need. The caller holds the lock.
func (c *cache) listAhead(s *partIndex, o, below chunk.Offset) {
	if s.listing {
		return
	}
	s.listing = true
	go func() {
		_, err := c.locate(c.context, s.label, s.folder, o, below)
		c.mu.Lock()
		defer c.mu.Unlock()
		s.listing = false
		if err != nil {
			s.quietUntil = time.Now().Add(quietFor)
		}
	}()
}

// listParts returns the first parts that end after an offset, and up to spareKeys more. more is false if no others follow.
func listParts(ctx context.Context, folder objects.Store, l label, o chunk.Offset, limit int) (_ *layout.Objects, more bool, _ error) {
	ctx, cancel := context.WithTimeoutCause(ctx, silenceMax, errSilent)
	defer cancel()
	var page layout.Inventory
	count := 0
	limit += spareKeys
	for object, err := range folder.List(ctx, layout.PartsIn(l.stream, l.generation), layout.PartsAfter(l.stream, l.generation, o), limit) {
		if err != nil {
			return nil, false, err
		}
		if p, ours := layout.ParsePart(object.Key); ours && p.Generation != l.generation {
			break
		}
		page.Add(object.Key, object.Size)
		count++
	}
	return page.Of(l.stream).In(l.generation), count == limit, nil
}
