package saving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/bucket/layout"
	"github.com/millrace/millrace/node/bucket/objects"
	"github.com/millrace/millrace/segstore/chunk"
)

// A resume has three steps. The metadata's leader runs BeginResume, every node ResumeStreams, and
// the leader FinishResume. A run that was interrupted can be repeated.

// Resume is the request that the steps share.
type Resume struct {
	Dry bool `json:"dry"`
	// Damaged are keys that `bucket verify --read` has named. They are read again before they are given up.
	Damaged []string `json:"damaged,omitempty"`

	// Ref, URL and Claims are what the metadata's leader has seen. Claims count only in a halt.
	Ref    catalog.BucketRef `json:"ref"`
	URL    string            `json:"url"`
	Halted bool              `json:"halted"`
	Claims []catalog.Claim   `json:"claims,omitempty"`
}

// Change says what a resume does to one stream, or with Stream 0 to the manifests.
type Change struct {
	Stream chunk.Incarnation `json:"incarnation,omitzero"`
	// VHost and Name are empty if the cluster does not know the stream.
	VHost   string         `json:"vhost,omitempty"`
	Name    string         `json:"name,omitempty"`
	GivesUp []layout.Range `json:"gives_up,omitempty"`
	// Again is what is uploaded again from the log.
	Again layout.Range `json:"uploads_again,omitzero"`
	Aside int          `json:"objects_aside"`
}

// BusyError means that the claims have not been quiet for long enough.
type BusyError struct {
	Wait time.Duration
	// Rival means that another cluster has changed them since the halt.
	Rival bool
}

func (e *BusyError) Error() string {
	if e.Rival {
		return fmt.Sprintf("another cluster still writes claims to this folder; stop it, and wait %v", e.Wait.Round(time.Second))
	}
	return fmt.Sprintf("another cluster may still use this folder; that is known in %v", e.Wait.Round(time.Second))
}

// ErrNotHere means that this node can't take part in a resume.
var ErrNotHere = errors.New("this node does not see the cluster's bucket")

// resumeAttempts bounds the plans for a stream whose start keeps moving.
const resumeAttempts = 5

// BeginResume completes a request. Errors: *BusyError, ErrNotHere.
func (s *Service) BeginResume(ctx context.Context, r *Resume) error {
	view, err := s.config.current(ctx)
	if err != nil {
		return err
	}
	b := view.Bucket()
	if b == nil || s.config.Store == nil {
		return fmt.Errorf("%w: it has no bucket.url, or saving has not begun", ErrNotHere)
	}
	r.Ref = b.Ref()
	r.URL = s.config.URL
	r.Halted = b.Halt != ""
	if !r.Halted {
		return nil
	}
	if r.Claims, err = listClaims(ctx, s.config.folder(b)); err != nil {
		return err
	}
	// After that time, no node of another cluster has a fresh claim.
	needed := max(millis(b.FreshMillis()), 3*s.config.Interval) + s.config.tick()
	if quiet, rival := s.claimer.rivals.see(b, r.Claims); quiet < needed {
		return &BusyError{needed - quiet, rival}
	}
	return nil
}

// sameStore checks that this node sees what the metadata's leader has seen. An empty folder would make it give everything up.
func (s *Service) sameStore(ctx context.Context, r *Resume) (*catalog.State, error) {
	view, err := s.config.current(ctx)
	if err != nil {
		return nil, err
	}
	b := view.Bucket()
	switch {
	case s.config.URL != r.URL:
		return nil, fmt.Errorf("%w: its bucket.url is %q, and not %s", ErrNotHere, s.config.URL, r.URL)
	case !r.Halted:
		_, err = s.lease.permit(ctx, r.Ref.Cluster)
		return view, err
	case b == nil || b.Ref() != r.Ref:
		return nil, errOvertaken
	}
	claims, err := listClaims(ctx, s.config.folder(b))
	if err == nil && !slices.Equal(claims, r.Claims) {
		err = fmt.Errorf("%w: it finds other claims at %s than the metadata's leader did", ErrNotHere, r.URL)
	}
	return view, err
}

// ResumeStreams compares the streams that this node leads with the bucket, and mends those that need it.
func (s *Service) ResumeStreams(ctx context.Context, r *Resume) (changes []Change, _ error) {
	before, err := s.sameStore(ctx, r)
	if err != nil {
		return nil, err
	}
	folder := objects.Within(s.config.Store, r.Ref.Cluster)
	inventory, err := List(ctx, folder)
	if err != nil {
		return nil, err
	}
	after, err := s.config.current(ctx)
	if err != nil {
		return nil, err
	}
	for old := range before.Streams() {
		stream, exists := after.Incarnation(old.Incarnation)
		if !exists || !stream.Saved() || stream.Leader.Node != s.config.Metadata.Node() {
			continue
		}
		o := inventory.Of(stream.Incarnation)
		if err := condemn(ctx, folder, o, r.Damaged); err != nil {
			return changes, err
		}
		if !r.Halted && stream.Stored.Halt == "" && len(o.Faults(old, stream)) == 0 {
			continue
		}
		change, err := s.resumeStream(ctx, r, stream, o)
		if err != nil {
			return changes, fmt.Errorf("stream %q: %w", stream.Name, err)
		}
		if change != nil {
			changes = append(changes, *change)
		}
	}
	return changes, nil
}

func condemn(ctx context.Context, folder objects.Store, o *layout.Objects, suspects []string) error {
	if len(suspects) == 0 {
		return nil
	}
	for _, key := range o.Keys() {
		if !slices.Contains(suspects, key) {
			continue
		}
		if err := ReadObject(ctx, folder, key); errors.Is(err, ErrDamaged) {
			o.Condemn(key, "is damaged")
		} else if err != nil {
			return err
		}
	}
	return nil
}

// resumeStream returns nil if the stream needs nothing. It halts the stream before it changes
// anything, so neither uploads nor the sweep get in between.
func (s *Service) resumeStream(ctx context.Context, r *Resume, stream *catalog.Stream, o *layout.Objects) (*Change, error) {
	stream, plan, err := s.planResume(ctx, stream.Incarnation, o)
	if err != nil || !plan.Needed {
		return nil, err
	}
	change := &Change{Stream: stream.Incarnation, VHost: stream.VHost, Name: stream.Name, GivesUp: plan.GivesUp, Aside: len(plan.Aside)}
	if plan.Stored.Next < stream.Stored.Next {
		change.Again = layout.Range{First: plan.Stored.Next, Next: stream.Stored.Next}
	}
	if r.Dry {
		return change, nil
	}
	halt := catalog.StoreStep{Stream: stream.Incarnation, Epoch: stream.Epoch, Halt: "millrace bucket resume has not finished"}
	if err := s.config.do(ctx, &catalog.StoreStreams{Streams: []catalog.StoreStep{halt}}); err != nil {
		return nil, err
	}
	for range resumeAttempts {
		if err = s.mend(ctx, r, stream.Incarnation); !errors.Is(err, catalog.ErrStaleVersion) {
			break
		}
	}
	if err == nil {
		s.config.Logger.Warn("saving a stream is resumed", "stream", stream.Name, "vhost", stream.VHost, "given_up", fmt.Sprint(change.GivesUp), "aside", change.Aside)
	}
	return change, err
}

// mend plans from a new list, because uploads may have gone on until the halt.
func (s *Service) mend(ctx context.Context, r *Resume, i chunk.Incarnation) error {
	folder := objects.Within(s.config.Store, r.Ref.Cluster)
	if _, err := s.sameStore(ctx, r); err != nil {
		return err
	}
	inventory, err := ListStream(ctx, folder, i)
	if err != nil {
		return err
	}
	if err := condemn(ctx, folder, inventory.Of(i), r.Damaged); err != nil {
		return err
	}
	stream, plan, err := s.planResume(ctx, i, inventory.Of(i))
	if err != nil {
		return err
	}
	if err := moveAside(ctx, folder, plan.Aside); err != nil {
		return err
	}
	return s.config.do(ctx, &catalog.ResumeStream{Stream: i, Epoch: stream.Epoch, First: stream.Stored.First, Next: stream.Stored.Next, Stored: plan.Stored})
}

// planResume takes its cut after the list, so the log has all that its own uploads have.
func (s *Service) planResume(ctx context.Context, i chunk.Incarnation, o *layout.Objects) (stream *catalog.Stream, _ layout.Resumption, err error) {
	log := s.config.Log(i)
	if log == nil {
		return nil, layout.Resumption{}, errMoved
	}
	for range resumeAttempts {
		var cut *Cut
		var compared *layout.Log
		if _, stream, cut, err = takeCut(ctx, s.config, i, log); err == nil {
			compared, err = compareWith(log, cut, o.Probes(&stream.Stored))
		}
		if err == nil {
			return stream, layout.PlanResume(stream, o, compared), nil
		}
		if !errors.Is(err, errAgain) && !errors.Is(err, errMoved) {
			break
		}
	}
	return nil, layout.Resumption{}, err
}

func moveAside(ctx context.Context, folder objects.Store, keys []string) error {
	for _, key := range keys {
		err := folder.Copy(ctx, key, layout.AsidePrefix+key)
		if err == nil {
			err = folder.Delete(ctx, key)
		}
		if err != nil && !errors.Is(err, objects.ErrNotFound) {
			return err
		}
	}
	return nil
}

// FinishResume moves aside what belongs to no stream of the cluster, and ends the halt.
func (s *Service) FinishResume(ctx context.Context, r *Resume) (changes []Change, _ error) {
	folder := objects.Within(s.config.Store, r.Ref.Cluster)
	inventory, err := List(ctx, folder)
	if err != nil {
		return nil, err
	}
	view, err := s.sameStore(ctx, r)
	if err != nil {
		return nil, err
	}
	var streams []chunk.Incarnation
	var keys []string
	var resume *catalog.ResumeBucket
	if r.Halted {
		streams, keys, resume = layout.Strangers(inventory, view, r.URL)
	}
	for _, f := range inventory.Flawed {
		if !f.Archived {
			keys = append(keys, f.Key)
		}
	}
	for _, m := range inventory.Manifests {
		if key := m.Key(); slices.Contains(r.Damaged, key) && errors.Is(ReadObject(ctx, folder, key), ErrDamaged) {
			keys = append(keys, key)
		}
	}
	if len(keys) > 0 {
		changes = append(changes, Change{Aside: len(keys)})
	}
	for _, i := range streams {
		own := inventory.Of(i).Keys()
		changes = append(changes, Change{Stream: i, Aside: len(own)})
		keys = append(keys, own...)
	}
	if r.Dry {
		return changes, nil
	}
	if err := moveAside(ctx, folder, keys); err != nil {
		return changes, err
	}
	if r.Halted {
		err = s.config.do(ctx, resume)
	} else {
		err = s.config.do(ctx, &catalog.NoteSweep{Cluster: r.Ref.Cluster})
	}
	s.upkeep.forget()
	signal(s.claimer.wake)
	return changes, err
}
