package restoring

import (
	"context"
	"slices"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/segstore/chunk"
)

// A manifest misses what happens within one interval. Two other records say which streams were alive:
// a lease names all that existed at its time, and a stream writes a restore point when it is undeleted.

// addAlive adds the streams that were created after the manifest, unless they were deleted again.
func (st *State) addAlive(ctx context.Context, newcomers []Stream) error {
	known := len(st.Deleted)
	for _, s := range newcomers {
		if st.isDead(s) {
			st.Deleted = append(st.Deleted, s)
		} else {
			st.add(s)
		}
	}
	var displaced []chunk.Incarnation
	for _, s := range st.Deleted[known:] {
		if st.isBack(s) {
			displaced = append(displaced, s.Incarnation)
		}
	}
	undeleted, err := st.describe(ctx, displaced) // they may have other names now
	for _, s := range undeleted {
		if !st.isDead(s) {
			st.Deleted = slices.DeleteFunc(st.Deleted, func(d Stream) bool { return d.Incarnation == s.Incarnation })
			st.add(s)
		}
	}
	return err
}

// isDead reports whether the lease shows that a stream was deleted by the wanted time.
func (st *State) isDead(s Stream) bool {
	_, alive := st.lease.Streams[s.Incarnation]
	return !alive && s.Saved < st.lease.Time && st.lease.Time <= st.query.Until && st.begun(s.Incarnation) == nil
}

// isBack reports whether a stream was saved again after another one had taken its name.
func (st *State) isBack(s Stream) bool {
	at := slices.IndexFunc(st.Streams, func(t Stream) bool { return t.VHost == s.VHost && t.Name == s.Name })
	if at < 0 || st.Streams[at].Saved == 0 {
		return false
	}
	return slices.ContainsFunc(st.listing.restorePoints(s.Incarnation), func(c piece) bool {
		return st.Streams[at].Saved < c.time && c.time <= st.query.Until
	})
}

// undeletedAfter reports whether a stream that is older than a manifest, which lacks it, has begun an epoch since.
func (l *Listing) undeletedAfter(m layout.Manifest, i chunk.Incarnation, until chunk.Timestamp) bool {
	points := l.restorePoints(i)
	before := lastIndex(points, func(c piece) bool { return c.time <= m.Time || c.restorePoint.ClockMillis < m.ClockMillis })
	return before >= 0 && slices.ContainsFunc(points[before+1:], func(c piece) bool { return c.epoch > points[before].epoch && c.time <= until })
}
