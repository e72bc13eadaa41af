package bucket

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
)

const (
	// noticeMin is the time that an operator gets to remove a lifecycle rule. If new objects expire within it,
	// their messages stay on the disks.
	noticeMin = 30 * 24 * time.Hour
	// probedMax bounds the streams whose first part one survey asks about. The oldest streams come first.
	probedMax = 16
	// quietIntervals pass between two surveys while no rule is known. Uploads reveal a new rule sooner.
	quietIntervals = 60
)

// lifecycleWatch finds a lifecycle rule of the bucket that deletes objects before their messages expire.
//
// A node often may not read the rules, but S3 names an object's expiry in each answer. An upload thus reveals
// a rule before its messages can be evicted. A survey of older objects finds the first date of loss, notices
// that a rule was removed, and informs a node that has just started.
type lifecycleWatch struct {
	store    *objects.Client // nil unless it is S3
	view     func() *catalog.State
	interval time.Duration
	last     atomic.Pointer[lifecycleSurvey] // nil until the first one has ended
}

type lifecycleSurvey struct {
	began  time.Time
	expiry objects.Expiry
}

func (w *lifecycleWatch) run(ctx context.Context) {
	for due := (time.Time{}); w.store != nil && wait.Sleep(ctx, min(w.interval/4, time.Second)); {
		view := w.view()
		now := time.Now()
		if !view.Bucket().Started() || now.Before(due) {
			continue
		}
		if last := w.last.Load(); last != nil && !w.expiry().Expires() && now.Sub(last.began) < quietIntervals*w.interval {
			continue
		}
		due = now.Add(w.interval)
		if expiry, err := w.survey(ctx, view); err == nil {
			w.last.Store(&lifecycleSurvey{now, expiry})
		} else { // other problems report a failing store
			w.last.CompareAndSwap(nil, new(lifecycleSurvey))
		}
	}
}

// survey asks about the last upload that had an expiry, and about the first parts of the oldest streams.
func (w *lifecycleWatch) survey(ctx context.Context, view *catalog.State) (found objects.Expiry, _ error) {
	probe := func(key string) error {
		expiry, err := w.store.ExpiryOf(ctx, key)
		found = found.Earlier(expiry)
		if errors.Is(err, objects.ErrNotFound) {
			return nil
		}
		return err
	}
	if upload := w.store.ExpiringUpload(); upload != nil {
		if err := probe(upload.Key); err != nil {
			return found, err
		}
	}
	known := w.expiry()
	folder := view.Bucket().Cluster + "/"
	streams := slices.DeleteFunc(slices.Collect(view.Streams()), func(s *catalog.Stream) bool { return s.Stored.First == s.Stored.Next })
	if endangered := slices.DeleteFunc(slices.Clone(streams), func(s *catalog.Stream) bool { return !outlives(s, known) }); len(endangered) > 0 {
		streams = endangered
	}
	slices.SortFunc(streams, func(a, b *catalog.Stream) int { return cmp.Compare(a.Created, b.Created) })
	for _, s := range streams[:min(len(streams), probedMax)] {
		for o, err := range w.store.List(ctx, folder+layout.PartsOf(s.Incarnation), folder+layout.PartsAfter(s.Incarnation, s.Stored.Generation, s.Stored.First), 1) {
			if err == nil {
				err = probe(o.Key)
			}
			if err != nil {
				return found, err
			}
		}
	}
	return found, nil
}

// expiry combines the last survey with a recent upload. A survey overrules an upload only after two
// intervals, because a lease may be replaced before the survey asks about it.
func (w *lifecycleWatch) expiry() objects.Expiry {
	if w.store == nil {
		return objects.Expiry{}
	}
	last := cmp.Or(w.last.Load(), new(lifecycleSurvey))
	if upload := w.store.ExpiringUpload(); upload != nil && last.began.Sub(upload.At) < 2*w.interval {
		return last.expiry.Earlier(upload.Expiry)
	}
	return last.expiry
}

// outlives reports whether a stream may keep messages for longer than the bucket keeps their objects.
func outlives(s *catalog.Stream, e objects.Expiry) bool {
	if !e.Expires() || !s.Saved() {
		return false
	}
	seconds, limited := s.InForce().MaxAgeSeconds()
	return !limited || seconds > int64(e.Lifetime/time.Second)
}

// Expiring reports whether a stream's messages must stay on the disks, because the bucket may soon delete them.
func (s *Service) Expiring(stream *catalog.Stream) bool {
	w := &s.lifecycle
	if w.store != nil && w.last.Load() == nil {
		return true
	}
	e := w.expiry()
	return e.Lifetime <= noticeMin && outlives(stream, e)
}

// expiryHealth returns nil unless a rule endangers a stream that this node leads.
func (s *Service) expiryHealth(view *catalog.State) *admin.BucketExpiry {
	e := s.lifecycle.expiry()
	if !e.Expires() {
		return nil
	}
	h := &admin.BucketExpiry{Rule: e.Rule, FirstLoss: e.Date.UTC(), StopsEviction: s.Tiered() && e.Lifetime <= noticeMin}
	for stream := range view.Streams() {
		if stream.Leader.Node == s.parts.Cluster.Node() && outlives(stream, e) {
			h.Add(stream.Name)
		}
	}
	if h.Streams == 0 {
		return nil
	}
	return h
}
