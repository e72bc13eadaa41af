package restoring

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Query asks for a state of a cluster.
type Query struct {
	Bounds
	// Stream asks for one stream alone, whether a manifest names it or not.
	Stream chunk.Incarnation
	// SkipDamaged takes an earlier manifest in place of a damaged one.
	SkipDamaged bool
	// Begun holds what an interrupted restore has taken.
	Begun []Origin
}

// Stream is a stream that has objects, or that a manifest names.
type Stream struct {
	VHost, Name string
	Incarnation chunk.Incarnation
	// Saved is the time of its last object within the bounds. It is set unless the manifest names the stream.
	Saved chunk.Timestamp
	// Halt says why the cluster had stopped saving it, or is empty.
	Halt string

	created chunk.Timestamp // set with Saved
}

// State is a cluster at one time.
type State struct {
	// Time is that of the manifest, and Manifest its checksum. Both are zero without one.
	Time     time.Time
	Manifest uint32
	// Inexact means that the manifest is newer than Bounds.Until.
	Inexact bool
	// Complete is the time up to which the bucket is known to have all changes of the definitions.
	Complete chunk.Timestamp
	// Outage is set if Bounds.Until lies between the loss of a cluster and its take-over.
	Outage *catalog.Outage
	// NoLease is set if the folder has no lease, the object in which a cluster states what it has uploaded.
	NoLease error
	// Definitions has a queue for each of Streams. Other queues were not saved.
	Definitions *definitions.File
	Streams     []Stream
	// Skipped were not saved, or were being restored. Deleted have objects, but the cluster did not have them.
	Skipped []archive.Skipped
	Deleted []Stream
	// Damaged are the objects that were passed over: manifests, and those of streams whose names are therefore unknown.
	Damaged []*Damage
	// Foreign are keys that Millrace does not write.
	Foreign []string
	// HasAside means that `bucket resume` has given objects up, and moved them to aside/.
	HasAside bool

	source  *Source
	listing *Listing
	lease   *saving.Statement
	query   Query
	outages []catalog.Outage
	// existed has the streams of the oldest manifest by name, with 0 for an unsaved one. It is nil if that can't be read.
	existed map[[2]string]chunk.Incarnation
}

// ErrNoStream means that a folder has no object of Query.Stream.
var ErrNoStream = errors.New("no object of that stream")

// State lists the folder, and finds the streams of a time. Errors: *Damage, ErrNoStream, ErrStore.
func (s *Source) State(ctx context.Context, q Query) (*State, error) {
	if q.Stream != 0 {
		return s.stateOfOne(ctx, q)
	}
	st, err := s.newState(ctx, q, "")
	if err != nil {
		return nil, err
	}
	st.HasAside = st.listing.hasAside && !s.Aside
	key, err := st.loadManifest(ctx)
	if err != nil {
		return nil, err
	}
	if err := st.loadOldest(ctx); err != nil {
		return nil, err
	}
	named := map[chunk.Incarnation]bool{}
	for _, stream := range st.Streams {
		named[stream.Incarnation] = true
	}
	created, deleted := st.listing.unnamed(key, named, q.Until)
	if st.Deleted, err = st.describe(ctx, deleted); err != nil {
		return nil, err
	}
	later := st.listing.savedLater(key, named, q.Until)
	newcomers, err := st.describe(ctx, slices.Concat(created, later))
	if err != nil {
		return nil, err
	}
	// The messages' timestamps can't decide this, because a restored stream or a mirror is younger than they are.
	newcomers = slices.DeleteFunc(newcomers, func(s Stream) bool { return s.created > q.Until && slices.Contains(later, s.Incarnation) })
	return st, st.addAlive(ctx, newcomers)
}

// KeptUntil returns the time before which the folder's cluster deletes nothing of this state.
func (st *State) KeptUntil() (_ chunk.Timestamp, known bool) {
	return min(st.query.Until, st.lease.Time) + chunk.Timestamp(st.lease.KeepMillis), st.lease.KeepMillis > 0
}

// Outline is a cheaper form of State, for a caller that reads few streams. It lists only the manifests, so it misses
// streams that the manifest does not name. Each stream's objects are listed when its Plan is made.
func (s *Source) Outline(ctx context.Context, q Query) (*State, error) {
	st, err := s.newState(ctx, q, layout.ManifestsPrefix)
	if err != nil {
		return nil, err
	}
	st.query.SkipDamaged = false // State then finds the streams without the manifest
	if _, err = st.loadManifest(ctx); errors.As(err, new(*Damage)) {
		err = nil
	}
	st.listing = nil
	return st, err
}

func (s *Source) newState(ctx context.Context, q Query, prefixes ...string) (_ *State, err error) {
	st := &State{Definitions: new(definitions.File), Complete: archive.Forever, source: s, query: q}
	if err := st.loadLease(ctx); err != nil {
		return nil, err
	}
	if st.listing, err = s.list(ctx, prefixes...); err != nil {
		return nil, err
	}
	st.Foreign = st.listing.own.Foreign
	st.outages = st.endedOutages()
	st.Outage = outageAt(st.outages, q.Until)
	return st, nil
}

func (s *Source) stateOfOne(ctx context.Context, q Query) (*State, error) {
	st, err := s.newState(ctx, q, layout.RestorePointsOf(q.Stream), layout.PartsOf(q.Stream))
	if err != nil {
		return nil, err
	}
	if len(st.listing.streams()) == 0 {
		return nil, ErrNoStream
	}
	outline, err := s.Outline(ctx, q)
	if err != nil {
		return nil, err
	}
	var halt string
	if at := slices.IndexFunc(outline.Streams, func(s Stream) bool { return s.Incarnation == q.Stream }); at >= 0 {
		halt = outline.Streams[at].Halt
	}
	// The plan may not need the object that describe would read, so any other may give the name.
	pieces := slices.Concat(st.listing.parts(q.Stream), st.listing.restorePoints(q.Stream))
	for _, o := range slices.Backward(pieces) {
		c := s.read(ctx, &o)
		if err = c.err; err == nil {
			st.add(Stream{VHost: c.VHost, Name: c.Name, Incarnation: q.Stream, Saved: o.time, Halt: halt})
		}
		if _, damaged := errors.AsType[*Damage](err); !damaged {
			break
		}
	}
	return st, err
}

// loadManifest takes the last manifest at or before the time, or else the oldest.
func (st *State) loadManifest(ctx context.Context) (layout.Manifest, error) {
	all := st.listing.manifests()
	q := &st.query
	if len(all) == 0 {
		return layout.Manifest{}, st.passOver(&Damage{Key: layout.ManifestsPrefix, Why: "is empty, so users, policies and super streams are unknown"})
	}
	if err := st.passOver(st.judgeManifests(all[len(all)-1])); err != nil {
		return layout.Manifest{}, err
	}
	at := lastIndex(all, func(m layout.Manifest) bool {
		return slices.ContainsFunc(q.Begun, func(o Origin) bool { return o.Manifest == m.Checksum })
	})
	if at < 0 {
		at = max(lastIndex(all, func(m layout.Manifest) bool { return m.Time <= q.Until }), 0)
	}
	for _, key := range slices.Backward(all[:at+1]) {
		m, err := st.source.readManifest(ctx, st.listing, key)
		if err == nil {
			return key, st.take(key, m)
		}
		if err := st.passOver(err); err != nil {
			return key, err
		}
	}
	return layout.Manifest{}, nil
}

// passOver returns the error unless it is damage that the query accepts. A missing manifest in aside/ is no error.
func (st *State) passOver(err error) error {
	d, damaged := errors.AsType[*Damage](err)
	switch {
	case damaged && st.source.Aside && d.Key == layout.ManifestsPrefix:
		return nil
	case damaged && (st.query.SkipDamaged || st.source.Aside):
		st.Damaged = append(st.Damaged, d)
		return nil
	}
	return err
}

func (st *State) take(key layout.Manifest, m *archive.Manifest) (err error) {
	if st.Definitions, err = definitions.Parse(m.Definitions); err != nil {
		return fmt.Errorf("the definitions in %s: %w", key.Key(), err)
	}
	st.Time = m.Time
	st.Manifest = key.Checksum
	if st.source.Aside { // its other streams are in the main folder
		st.Definitions.Queues = nil
		return nil
	}
	st.Inexact = key.Time > st.query.Until
	st.Skipped = m.Skipped
	for _, e := range m.Streams {
		st.Streams = append(st.Streams, Stream{VHost: e.VHost, Name: e.Name, Incarnation: e.Incarnation, Halt: e.MayLack})
	}
	return nil
}

// loadOldest finds the streams whose first restore points may have been deleted as expired. The
// cleanup deletes a manifest before the restore points of its time, so a stream that the oldest
// manifest lacks has all its restore points.
func (st *State) loadOldest(ctx context.Context) error {
	all := st.listing.manifests()
	if st.query.Until == archive.Forever || len(all) == 0 || st.source.Aside {
		return nil
	}
	m, err := st.source.readManifest(ctx, st.listing, all[0])
	if _, damaged := errors.AsType[*Damage](err); damaged {
		return nil
	} else if err != nil {
		return err
	}
	f, err := definitions.Parse(m.Definitions)
	if err != nil {
		return fmt.Errorf("the definitions in %s: %w", all[0].Key(), err)
	}
	st.existed = map[[2]string]chunk.Incarnation{}
	for _, q := range f.Queues {
		st.existed[[2]string{q.VHost, q.Name}] = 0
	}
	for _, e := range m.Streams {
		st.existed[[2]string{e.VHost, e.Name}] = e.Incarnation
	}
	return nil
}

// describe reads the streams' names from their last objects.
func (st *State) describe(ctx context.Context, streams []chunk.Incarnation) (found []Stream, _ error) {
	var last []piece
	for _, i := range streams {
		own := st.listing.restorePoints(i)
		if len(own) == 0 {
			own = st.listing.parts(i)
		}
		sound := slices.DeleteFunc(slices.Clone(own), func(o piece) bool { return o.flaw != "" })
		if len(sound) > 0 {
			own = sound
		}
		last = append(last, own[max(lastIndex(own, func(o piece) bool { return o.time <= st.query.Until }), 0)])
	}
	at := 0
	for o, c := range st.source.readAll(ctx, last) {
		if d, damaged := errors.AsType[*Damage](c.err); damaged {
			st.Damaged = append(st.Damaged, d)
		} else if c.err != nil {
			return nil, c.err
		} else {
			found = append(found, Stream{VHost: c.VHost, Name: c.Name, Incarnation: streams[at], Saved: o.time, created: c.Created})
		}
		at++
	}
	return found, nil
}

// add adds a stream that was created after the manifest. It replaces an older stream of the same name, unless an
// earlier run has begun to restore that one.
func (st *State) add(stream Stream) {
	f := st.Definitions
	vhost := stream.VHost
	name := stream.Name
	if at := slices.IndexFunc(st.Streams, func(s Stream) bool { return s.VHost == vhost && s.Name == name }); at >= 0 {
		if st.begun(st.Streams[at].Incarnation) == nil {
			st.Streams[at], stream = stream, st.Streams[at]
			st.Deleted = append(st.Deleted, stream)
		}
		return
	}
	st.Streams = append(st.Streams, stream)
	st.Skipped = slices.DeleteFunc(st.Skipped, func(s archive.Skipped) bool { return !s.Super && s.VHost == vhost && s.Name == name })
	if !slices.ContainsFunc(f.VHosts, func(v definitions.VHost) bool { return v.Name == vhost }) {
		f.VHosts = append(f.VHosts, definitions.VHost{Name: vhost})
	}
	if !slices.ContainsFunc(f.Queues, func(q definitions.Queue) bool { return q.VHost == vhost && q.Name == name }) {
		f.Queues = append(f.Queues, definitions.Queue{Resource: definitions.Resource{VHost: vhost, Name: name, Type: "stream"}})
	}
}

func (st *State) begun(stream chunk.Incarnation) *Origin {
	if at := slices.IndexFunc(st.query.Begun, func(o Origin) bool { return o.Stream == stream }); at >= 0 {
		return &st.query.Begun[at]
	}
	return nil
}

// ErrRestorePointGone means that the bucket no longer has the restore point with which a restore has begun.
var ErrRestorePointGone = errors.New("the bucket no longer has the state with which the restore began")

// Plan returns nil if the stream has no object. Errors: ErrRestorePointGone, ErrStore.
func (st *State) Plan(ctx context.Context, stream Stream) (_ *Plan, err error) {
	l := st.listing
	i := stream.Incarnation
	if l == nil {
		if l, err = st.source.list(ctx, layout.RestorePointsOf(i), layout.PartsOf(i)); err != nil {
			return nil, err
		}
	}
	oldest, existed := st.existed[[2]string{stream.VHost, stream.Name}]
	isNew := st.existed != nil && (!existed || oldest != 0 && oldest != i)
	p := l.plan(i, st.query.Bounds, isNew, st.lease.Streams[i].Generation, st.begun(i))
	switch {
	case p == nil:
		return nil, ErrRestorePointGone
	case p.chosen < 0 && len(p.parts(l)) == 0:
		return nil, nil
	}
	p.accept(st.lease.Lost[i], l)
	p.source = st.source
	p.Halt = stream.Halt
	p.judge(st.lease)
	p.outages = st.outages
	p.Complete = st.beforeOutage(p.Complete)
	p.findGivenUp(l.givenUp.Of(i))
	for _, key := range l.own.Foreign {
		if strings.HasPrefix(key, layout.RestorePointsOf(i)) || strings.HasPrefix(key, layout.PartsOf(i)) {
			p.Foreign = append(p.Foreign, key)
		}
	}
	return p, nil
}
