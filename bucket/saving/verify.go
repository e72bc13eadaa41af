package saving

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	// Foreign means that the object is not ours. It endangers nothing.
	Foreign bool   `json:"foreign,omitempty"`
	Text    string `json:"text"`
}

// DamageHalt is the prefix of the reason with which a stream's uploads halt if one of its parts
// (files of chunks) is corrupt. `bucket resume` must then read the objects.
const DamageHalt = "bucket verify has found a damaged part"

// damagedKeyMark precedes the damaged part's key at the end of a halt's reason. The key is recorded there so that a
// resume finds the part even if the operator does not name it.
const damagedKeyMark = ", at the key "

// pageTime is how long one page reads, so that no proxy ends the call.
const pageTime = 10 * time.Second

// readable returns the catalog, if this node has the cluster's bucket.
func (s *Service) readable(ctx context.Context) (*catalog.State, error) {
	view, err := s.config.current(ctx)
	switch b := view.Bucket(); {
	case err != nil:
		return nil, err
	case b == nil || s.config.Store == nil:
		return nil, fmt.Errorf("%w: it has no bucket.url, or saving has not begun", ErrNotHere)
	}
	return view, nil
}

// VerifyKeys finds the faults that the periodic cleanup (the sweep) would find, in one stream or
// with 0 in all. It reads no object. It records the faults of streams as a sweep does, so that
// their logs keep what the bucket lacks. Errors: ErrNotHere.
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
	var news []catalog.SweepFinding
	for stream := range after.Streams() {
		old, existed := before.Incarnation(stream.Incarnation)
		if !existed || !stream.Saved() || only != 0 && only != stream.Incarnation {
			continue
		}
		v.Streams++
		o := inventory.Of(stream.Incarnation)
		faults := o.Faults(old, stream, after)
		if len(faults) > 0 && stream.Stored.Halt == "" && old.Stored.Since == stream.Stored.Since {
			news = append(news, catalog.SweepFinding{Stream: stream.Incarnation, Text: faults[0]})
		}
		if o.Lacks(old.Stored.RestorePoint) {
			faults = append(faults, "the bucket lacks the last cut; the next sweep has it written again")
		}
		for _, text := range faults {
			v.Findings = append(v.Findings, Finding{VHost: stream.VHost, Stream: stream.Name, Text: text})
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
	return s.addFindings(ctx, after.Bucket(), news)
}

// addFindings puts the findings of further streams before the last sweep's. They last until the next sweep or resume.
func (s *Service) addFindings(ctx context.Context, b *catalog.Bucket, news []catalog.SweepFinding) error {
	if b == nil {
		return nil
	}
	news = slices.DeleteFunc(news, func(f catalog.SweepFinding) bool {
		return slices.ContainsFunc(b.Findings, func(old catalog.SweepFinding) bool { return old.Stream == f.Stream })
	})
	if len(news) == 0 {
		return nil
	}
	all := slices.Concat(news, b.Findings)
	return s.config.do(ctx, &catalog.NoteSweep{Cluster: b.Cluster, Findings: all[:min(len(all), catalog.FindingsMax)]})
}

// VerifyBytes reads the objects after a key for a while, and sets v.After if some are left.
// It halts the streams that need a damaged part. Errors: ErrNotHere.
func (s *Service) VerifyBytes(ctx context.Context, only chunk.Incarnation, after string, v *Verification) error {
	view, err := s.readable(ctx)
	if err != nil {
		return err
	}
	folder, end := s.config.folder(view.Bucket()), time.Now().Add(pageTime)
	prefixes := []string{layout.RestorePointsPrefix, layout.ManifestsPrefix, layout.PartsPrefix}
	if only != 0 {
		prefixes = []string{layout.RestorePointsOf(only), layout.PartsOf(only)}
	}
	for _, prefix := range prefixes {
		for o, err := range folder.List(ctx, prefix, after, 0) {
			known := len(v.Findings)
			if err == nil {
				err = v.read(ctx, view, folder, o)
			}
			if err == nil && len(v.Findings) > known {
				err = s.haltFor(ctx, o.Key)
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

// haltFor halts a stream, which keeps local retention from deleting the last good copy of a damaged part. Recording
// only a finding would not be enough: the next sweep replaces the findings, and misses the damage because it reads
// only keys.
func (s *Service) haltFor(ctx context.Context, key string) error {
	part, isPart := layout.ParsePart(key)
	if !isPart {
		return nil
	}
	view, err := s.config.current(ctx)
	if err != nil {
		return err
	}
	stream, exists := view.Incarnation(part.Stream)
	if !exists || !stream.Saved() || stream.Stored.Halt != "" || part.Next <= stream.Stored.First {
		return nil
	}
	why := fmt.Sprintf("%s, with %s%s%s", DamageHalt, layout.Range{First: part.First, Next: part.Next}, damagedKeyMark, key)
	step := catalog.StoreStep{Stream: part.Stream, Epoch: stream.Epoch, Halt: why}
	if err := s.config.do(ctx, &catalog.StoreStreams{Streams: []catalog.StoreStep{step}}); err != nil {
		return fmt.Errorf("%s, but can't halt %q: %w", why, stream.Name, err)
	}
	s.config.Logger.Warn("saving a stream is halted until millrace bucket resume", "stream", stream.Name, "vhost", stream.VHost, "reason", why)
	return nil
}

func (v *Verification) read(ctx context.Context, view *catalog.State, folder objects.Store, o objects.Object) error {
	var one layout.Inventory
	one.Add(o.Key, o.Size, o.Archived)
	streams, found := one.Streams(), Finding{Damaged: o.Key}
	if len(one.Manifests) == 0 && (len(streams) == 0 || len(one.Of(streams[0]).Flawed) > 0) {
		return nil // VerifyKeys names it
	}
	for _, i := range streams {
		if stream, exists := view.Incarnation(i); exists {
			found.VHost = stream.VHost
			found.Stream = stream.Name
		}
	}
	switch err := ReadObject(ctx, folder, o.Key); {
	case errors.Is(err, objects.ErrNotFound): // the sweep has taken it
		return nil
	case errors.Is(err, ErrDamaged):
		found.Text = err.Error()
		v.Findings = append(v.Findings, found)
	case err != nil:
		return err
	}
	v.Objects++
	v.Bytes += o.Size
	return nil
}
