package saving

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// Uploads halt when the bucket contradicts the cluster or has damaged objects. A resume ends the
// halt in three steps. The metadata's leader runs BeginResume, every node ResumeStreams, and the
// leader FinishResume. A run that was interrupted can be repeated.

// Resume is the request that the steps share.
type Resume struct {
	Dry bool `json:"dry"`
	// Damaged are keys that `bucket verify --read` has named. They are read again before they are given up.
	Damaged []string `json:"damaged,omitempty"`
	// Accepted, unless nil, is the dry run that the operator has confirmed. The resume discards no more of any stream
	// than that run has shown.
	Accepted []Change `json:"accepted,omitzero"`

	// Ref, URL and Claims are what the metadata's leader has seen. Claims are the objects by which a
	// cluster shows that it uses the folder. They matter only while the cluster is halted.
	Ref    catalog.BucketRef `json:"ref"`
	URL    string            `json:"url"`
	Halted bool              `json:"halted"`
	Claims []catalog.Claim   `json:"claims,omitempty"`
}

// Change says what a resume does to one stream, or with Stream 0 to the manifests.
type Change struct {
	Stream chunk.Incarnation `json:"incarnation,omitzero"`
	// Unknown means that the cluster lacks the stream. Its name is then empty unless a restore point tells it.
	Unknown bool           `json:"unknown,omitempty"`
	VHost   string         `json:"vhost,omitempty"`
	Name    string         `json:"name,omitempty"`
	GivesUp []layout.Range `json:"gives_up,omitempty"`
	// Again is what is uploaded again from the log.
	Again layout.Range `json:"uploads_again,omitzero"`
	Aside int          `json:"objects_aside"`
}

// BusyError means that the claims have not stayed unchanged for long enough to rule out another writer.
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

// ErrNotHere means that this node can't look at the cluster's objects.
var ErrNotHere = errors.New("this node does not see the cluster's bucket")

// resumeAttempts bounds the plans for a stream whose start keeps moving.
const resumeAttempts = 5

// BeginResume fills in r with what the metadata's leader sees of the bucket. It returns a *BusyError while another
// cluster may still be using the folder, and ErrNotHere if this node can't use the folder.
func (s *Service) BeginResume(ctx context.Context, r *Resume) error {
	view, err := s.readable(ctx)
	if err != nil {
		return err
	}
	b := view.Bucket()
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

// sameStore checks that this node reaches the same folder as the metadata's leader. If its settings led to an empty
// folder, the resume would take all of its streams' saved messages for lost.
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
		if _, key, damaged := strings.Cut(stream.Stored.Halt, damagedKeyMark); damaged {
			r.Damaged = append(r.Damaged, key)
		}
		o := inventory.Of(stream.Incarnation)
		if err := condemn(ctx, folder, o, r.Damaged); err != nil {
			return changes, err
		}
		if !r.Halted && stream.Stored.Halt == "" && len(o.Faults(old, stream, after)) == 0 {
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
// anything, so neither uploads nor the deletion of expired objects can interfere.
func (s *Service) resumeStream(ctx context.Context, r *Resume, stream *catalog.Stream, o *layout.Objects) (*Change, error) {
	stream, plan, err := s.planResume(ctx, stream.Incarnation, o, objects.Within(s.config.Store, r.Ref.Cluster), true)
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
		if err = s.mend(ctx, r, stream.Incarnation, r.accepted(change)); !errors.Is(err, catalog.ErrStaleVersion) {
			break
		}
	}
	if err == nil {
		s.config.Logger.Warn("saving a stream is resumed", "stream", stream.Name, "vhost", stream.VHost, "given_up", fmt.Sprint(change.GivesUp), "aside", change.Aside)
	}
	return change, err
}

// accepted returns the ranges that a stream may give up.
func (r *Resume) accepted(planned *Change) []layout.Range {
	if r.Accepted == nil {
		return planned.GivesUp
	}
	if at := slices.IndexFunc(r.Accepted, func(c Change) bool { return c.Stream == planned.Stream }); at >= 0 {
		return r.Accepted[at].GivesUp
	}
	return nil
}

// mend plans from a new list, because uploads and the local limits may have gone on until the halt.
func (s *Service) mend(ctx context.Context, r *Resume, i chunk.Incarnation, accepted []layout.Range) error {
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
	stream, plan, err := s.planResume(ctx, i, inventory.Of(i), folder, false)
	if err != nil {
		return err
	}
	for _, lost := range plan.GivesUp {
		if !slices.ContainsFunc(accepted, func(a layout.Range) bool { return a.First <= lost.First && lost.Next <= a.Next }) {
			return fmt.Errorf("by now the resume would give up %s; the stream is halted until you run it again", lost)
		}
	}
	if err := moveAside(ctx, folder, plan.Aside); err != nil {
		return err
	}
	return s.config.do(ctx, &catalog.ResumeStream{Stream: i, Epoch: stream.Epoch, First: stream.Stored.First, Next: stream.Stored.Next, Stored: plan.Stored})
}

// planResume compares a stream's listed objects with its log, and plans the resume. It reads the log's state only
// after the listing, so that no upload from this log can seem to be ahead of it. Unless dry is set, it may upload a
// shortened copy of a part (a file of chunks).
func (s *Service) planResume(ctx context.Context, i chunk.Incarnation, o *layout.Objects, folder objects.Store, dry bool) (stream *catalog.Stream, _ layout.Resumption, err error) {
	log := s.config.Log(i)
	if log == nil {
		return nil, layout.Resumption{}, errMoved
	}
	for range resumeAttempts {
		var point *RestorePoint
		var compared *layout.Log
		if _, stream, point, err = takeRestorePoint(ctx, s.config, i, log); err == nil {
			compared, err = compareWith(log, point, append(o.Probes(&stream.Stored), point.First))
		}
		if err == nil {
			if p, found := o.Straddler(stream, compared); found {
				err = shorten(ctx, folder, o, p, compared, stream.Epoch, dry)
			}
			return stream, layout.PlanResume(stream, o, compared), err
		}
		if !errors.Is(err, errAgain) && !errors.Is(err, errMoved) {
			break
		}
	}
	return nil, layout.Resumption{}, err
}

// shorten adds a part with the chunks of p that precede the log's start.
func shorten(ctx context.Context, folder objects.Store, o *layout.Objects, p layout.Part, log *layout.Log, epoch chunk.Epoch, dry bool) error {
	var buffer bytes.Buffer
	writer, short := archive.NewWriter(&buffer, archive.Version1, p.Stream, p.First), p
	contents, err := ReadPart(ctx, folder, p, func(c *archive.Chunk) error {
		if c.Next() > log.First {
			short.Totals = short.Totals.Minus(totalsOf(c))
			return nil
		}
		short.Time = c.Timestamp
		return writer.Add(c)
	})
	if errors.Is(err, ErrDamaged) || err == nil && writer.Next() != log.First {
		return nil // the plan gives the history up
	}
	if err != nil {
		return err
	}
	data, err := finish(writer, &buffer, &archive.Batch{Description: &contents.Description})
	if err != nil {
		return err
	}
	short.Next = log.First
	short.Epoch = epoch
	short.Digest = log.Digests[log.First]
	short.Seal = sealOf(data)
	o.Insert(short)
	if dry {
		return nil
	}
	return folder.Put(ctx, short.Key(), data)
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

// FinishResume moves to aside/ what belongs to no stream of the cluster, and ends the halt.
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
	last, found := inventory.ManifestAt(view.Bucket().ClockMillis)
	var end catalog.Body = &catalog.NoteSweep{Cluster: r.Ref.Cluster}
	var strangers []chunk.Incarnation
	var keys []string
	if r.Halted {
		var named map[chunk.Incarnation]bool
		if found {
			if named, err = namedBy(ctx, folder, last); err != nil && !errors.Is(err, ErrDamaged) {
				return nil, err
			}
		}
		strangers, keys, end = layout.Strangers(inventory, view, named, r.URL)
	}
	if keys = append(keys, flawedManifests(ctx, folder, inventory, r.Damaged)...); len(keys) > 0 {
		changes = append(changes, Change{Aside: len(keys)})
	}
	for _, i := range strangers {
		changes = append(changes, describeStranger(ctx, folder, inventory.Of(i)))
		keys = append(keys, inventory.Of(i).Keys()...)
	}
	if r.Dry {
		return changes, nil
	}
	if found && (inventory.Aside > 0 || len(strangers) > 0) { // with a manifest, what lies aside is a folder that can be restored
		err = folder.Copy(ctx, last.Key(), layout.AsidePrefix+last.Key())
	}
	if err == nil {
		err = moveAside(ctx, folder, keys)
	}
	if err != nil {
		return changes, err
	}
	err = s.config.do(ctx, end)
	s.upkeep.forget()
	wait.Signal(s.claimer.wake)
	return changes, err
}

func flawedManifests(ctx context.Context, folder objects.Store, v *layout.Inventory, suspects []string) (keys []string) {
	for _, f := range v.Flawed {
		if !f.Archived {
			keys = append(keys, f.Key)
		}
	}
	for _, m := range v.Manifests {
		if key := m.Key(); slices.Contains(suspects, key) && errors.Is(ReadObject(ctx, folder, key), ErrDamaged) {
			keys = append(keys, key)
		}
	}
	return keys
}

// describeStranger takes the name from the last restore point, if that can be read.
func describeStranger(ctx context.Context, folder objects.Store, o *layout.Objects) Change {
	change := Change{Stream: o.Stream, Unknown: true, Aside: len(o.RestorePoints) + len(o.Parts)}
	last, hasPoint := o.LastRestorePoint()
	if !hasPoint {
		return change
	}
	if last.First < last.Next {
		change.GivesUp = []layout.Range{{First: last.First, Next: last.Next}}
	}
	if contents, err := ReadRestorePoint(ctx, folder, last, nil); err == nil {
		change.VHost = contents.VHost
		change.Name = contents.Name
	}
	return change
}
