package saving

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Verification is one page of what `bucket verify` finds.
type Verification struct {
	Streams  int       `json:"streams"` // whose keys were checked
	Objects  int       `json:"objects_read"`
	Bytes    int64     `json:"bytes_read"`
	Findings []Finding `json:"findings"`
	// After, if set, is where reading goes on.
	After string `json:"after,omitempty"`
}

// Finding is something that is missing or wrong.
type Finding struct {
	VHost  string `json:"vhost,omitempty"`
	Stream string `json:"stream,omitempty"`
	// Damaged is the key of a corrupt object.
	Damaged string `json:"damaged,omitempty"`
	// Unreadable means that the store lists the object, and does not send it. No resume changes that.
	Unreadable bool `json:"unreadable,omitempty"`
	// Foreign means that the object is not ours. It endangers nothing.
	Foreign bool   `json:"foreign,omitempty"`
	Text    string `json:"text"`
}

// pageTime is how long one page reads, so that no proxy ends the call.
const pageTime = 10 * time.Second

// readable returns the catalog, if this node has the cluster's bucket.
func (s *Service) readable(ctx context.Context) (*catalog.State, error) {
	view, err := s.config.current(ctx)
	switch b := view.Bucket(); {
	case err != nil:
		return nil, err
	case b == nil || s.config.Store == nil:
		return nil, fmt.Errorf("%w: it has no bucket.url, or uploads have not begun", ErrNotHere)
	}
	return view, nil
}

// VerifyKeys finds the faults that the sweep would find, in one stream or
// with 0 in all. It reads only the objects that are known to be corrupt.
// It records the faults of streams as a sweep does, so that their logs keep what the bucket lacks. Errors: ErrNotHere.
func (s *Service) VerifyKeys(ctx context.Context, only chunk.Incarnation, v *Verification) error {
	before, err := s.readable(ctx)
	if err != nil {
		return err
	}
	var inventory *layout.Inventory
	if folder := s.config.folder(before.Bucket()); only == 0 {
		inventory, err = List(ctx, folder)
	} else {
		inventory, err = ListStream(ctx, folder, only)
	}
	if err != nil {
		return err
	}
	after, err := s.config.current(ctx)
	if err != nil {
		return err
	}
	for stream := range after.Streams() {
		old, existed := before.Incarnation(stream.Incarnation)
		if !existed || !stream.Saved() || only != 0 && only != stream.Incarnation {
			continue
		}
		v.Streams++
		o := inventory.Of(stream.Incarnation).In(stream.Stored.Generation)
		corrupt, err := stillCorrupt(ctx, s.config.folder(before.Bucket()), stream.Stored.Damage().Corrupt)
		if err != nil {
			return err
		}
		o.Condemn(corrupt)
		faults, err := s.assess(ctx, o, old, stream, after)
		if err != nil && !errors.Is(err, catalog.ErrStaleVersion) {
			return err
		}
		if old.Stored.Generation == o.Generation {
			faults = append(faults, o.FormerFaults(after)...)
		}
		if o.Lacks(old.Stored.RestorePoint) {
			faults = append(faults, "the bucket lacks the last restore point; the next sweep uploads it again")
		}
		for _, text := range faults {
			found := Finding{VHost: stream.VHost, Stream: stream.Name, Text: text}
			if key, _, _ := strings.Cut(text, " "); slices.Contains(corrupt, key) {
				found.Damaged = key
			}
			v.Findings = append(v.Findings, found)
		}
	}
	if only == 0 && v.Streams > 0 && len(inventory.Manifests) == 0 {
		v.Findings = append(v.Findings, Finding{Text: "the bucket has no manifest yet, or has lost it; one is written after the next sweep"})
	}
	for _, text := range layout.DeletedFaults(inventory, after) {
		v.Findings = append(v.Findings, Finding{Text: text})
	}
	for i, text := range inventory.Strays() {
		v.Findings = append(v.Findings, Finding{Text: text, Foreign: i >= len(inventory.Flawed)})
	}
	return nil
}

// assess returns a stream's faults, and records them.
func (s *Service) assess(ctx context.Context, o *layout.Objects, before, after *catalog.Stream, view *catalog.State) ([]string, error) {
	found := o.Assess(before, after, view)
	if view.Bucket().Temporary || before.Stored.Since != after.Stored.Since { // the list may be of the wrong place, or stale
		return found.Faults, nil
	}
	return found.Faults, s.config.noteDamage(ctx, found.Note(after))
}

// stillCorrupt reads objects again, and leaves out those that have been repaired.
func stillCorrupt(ctx context.Context, folder objects.Store, keys []string) (corrupt []string, _ error) {
	for _, key := range keys {
		if err := ReadObject(ctx, folder, key); errors.Is(err, ErrDamaged) || withheld(err) {
			corrupt = append(corrupt, key)
		} else if err != nil {
			return nil, err
		}
	}
	return corrupt, nil
}

// VerifyBytes reads the objects after a key for a while, and sets v.After if some are left. It records
// the corrupt ones, and leaves out those that VerifyKeys names. Errors: ErrNotHere.
func (s *Service) VerifyBytes(ctx context.Context, only chunk.Incarnation, after string, v *Verification) error {
	view, err := s.readable(ctx)
	if err != nil {
		return err
	}
	prefixes := []string{layout.RestorePointsPrefix, layout.ManifestsPrefix, layout.PartsPrefix}
	if only != 0 {
		prefixes = []string{layout.RestorePointsOf(only), layout.PartsOf(only)}
	}
	known := len(v.Findings)
	unread := v.readPage(ctx, view, s.config.folder(view.Bucket()), prefixes, after)
	corrupt := map[chunk.Incarnation][]string{}
	for _, f := range v.Findings[known:] {
		if i := streamOf(f.Damaged); i != 0 {
			corrupt[i] = append(corrupt[i], f.Damaged)
		}
	}
	for i, keys := range corrupt {
		if err := whileStale(func() error { return s.noteCorrupt(ctx, i, keys) }); err != nil {
			return err
		}
	}
	return unread
}

// streamOf returns 0 unless a key names a part or a restore point.
func streamOf(key string) chunk.Incarnation {
	if p, is := layout.ParsePart(key); is {
		return p.Stream
	}
	if c, is := layout.ParseRestorePoint(key); is {
		return c.Stream
	}
	return 0
}

// noteCorrupt adds keys to a stream's record, which keeps the local limits from deleting the last good copy.
func (s *Service) noteCorrupt(ctx context.Context, i chunk.Incarnation, keys []string) error {
	before, err := s.readable(ctx)
	if err != nil {
		return err
	}
	inventory, err := ListStream(ctx, s.config.folder(before.Bucket()), i)
	if err != nil {
		return err
	}
	after, err := s.config.current(ctx)
	old, existed := before.Incarnation(i)
	stream, exists := after.Incarnation(i)
	if err != nil || !existed || !exists || !stream.Saved() {
		return err
	}
	o := inventory.Of(i)
	o.Condemn(slices.Concat(stream.Stored.Damage().Corrupt, keys))
	_, err = s.assess(ctx, o, old, stream, after)
	return err
}

func (v *Verification) readPage(ctx context.Context, view *catalog.State, folder objects.Store, prefixes []string, after string) error {
	end := time.Now().Add(pageTime)
	for _, prefix := range prefixes {
		var marker string // some stores misread one from outside the prefix
		if strings.HasPrefix(after, prefix) {
			marker = after
		} else if after > prefix {
			continue
		}
		for o, err := range folder.List(ctx, prefix, marker, 0) {
			if err == nil {
				err = v.read(ctx, view, folder, o)
			}
			if err != nil {
				return err
			}
			if time.Now().After(end) {
				v.After = o.Key
				return nil
			}
		}
	}
	return nil
}

func (v *Verification) read(ctx context.Context, view *catalog.State, folder objects.Store, o objects.Object) error {
	var one layout.Inventory
	one.Add(o.Key, o.Size)
	i := streamOf(o.Key)
	var found Finding
	if stream, exists := view.Incarnation(i); exists {
		found = Finding{VHost: stream.VHost, Stream: stream.Name}
		one.Of(i).Condemn(stream.Stored.Damage().Corrupt)
	}
	if len(one.Manifests) == 0 && len(one.Of(i).Keys()) == 0 {
		return nil // VerifyKeys names it
	}
	switch err := ReadObject(ctx, folder, o.Key); {
	case isGone(ctx, folder, o.Key, err): // the sweep has taken it
		return nil
	case withheld(err):
		found.Unreadable = true
		found.Text = "a listed object can't be read: " + err.Error()
		v.Findings = append(v.Findings, found)
		return nil
	case errors.Is(err, ErrDamaged):
		found.Damaged = o.Key
		found.Text = err.Error()
		v.Findings = append(v.Findings, found)
	case err != nil:
		return err
	}
	v.Objects++
	v.Bytes += o.Size
	return nil
}
