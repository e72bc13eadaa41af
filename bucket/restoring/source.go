// Package restoring reads streams back from a bucket, without any node.
//
// Find returns the clusters' folders, and Choose picks among them. Source.State says which streams a folder
// had at a time, and gives each a Plan. Plan.Scan reads a stream as if it were one file of a backup. listing.go and
// plan.go decide from the keys alone, and complete.go from the last lease, in which the cluster
// states what it had uploaded. adopt.go prepares a take-over, which leaves the parts where they are.
// rewind.go moves stored offsets back to a time up to which every stream is complete.
// ../FORMAT.md describes the keys.
//
// Invariants:
//   - Nothing is written to the bucket.
//   - A chunk is passed on only after its whole object was checked.
//   - No chunk is passed on after a gap, unless the operator has accepted its loss. Any other gap is a Damage, or else Plan.Lost.
//   - A sequence is never ahead of the messages.
package restoring

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	retryPause = 200 * time.Millisecond
	// readAhead objects of a stream are fetched at once. A part, which is a file of a stream's chunks,
	// has about 8 MiB.
	readAhead = 4
)

// Source is one cluster's folder, or what `bucket resume` has moved aside in it.
type Source struct {
	URL     string // of the cluster's folder
	Cluster string
	Aside   bool
	// Named means that the user's URL names this folder.
	Named bool
	// Began is when the cluster began to save, or later. It is 0 if the folder has no manifest.
	Began      chunk.Timestamp
	HasStreams bool
	// HasMessages includes those of earlier states and of deleted streams.
	HasMessages bool
	// Left means that a take-over has marked the folder as the one that its cluster gave up.
	Left bool

	folder objects.Store
	// timeout is how long a failed request is repeated.
	timeout time.Duration
}

// NewSource returns one cluster's folder in a store. timeout is how long a failed request is repeated.
func NewSource(folder objects.Store, url, cluster string, timeout time.Duration) *Source {
	return &Source{URL: url, Cluster: cluster, folder: folder, timeout: timeout}
}

// Find returns the folders at a URL, which may end in /CLUSTER or /CLUSTER/aside. It does not
// repeat its first requests, so a wrong address fails at once.
func Find(ctx context.Context, c objects.Config, timeout time.Duration) ([]*Source, error) {
	location, err := objects.ParseURL(c.URL)
	if err != nil {
		return nil, err
	}
	parent, last := path.Split(location.Path)
	aside := last+"/" == layout.AsidePrefix && layout.IsCluster(path.Base(parent))
	if aside {
		location.Path = path.Clean(parent)
		c.URL = location.String()
	}
	client, err := objects.Open(c)
	if err != nil {
		return nil, err
	}
	names, err := clustersIn(ctx, client)
	if err != nil {
		return nil, err
	}
	var sources []*Source
	for _, name := range names {
		s := NewSource(objects.Within(client, name), location.String()+"/"+name, name, timeout)
		if err := s.glance(ctx); err != nil {
			return nil, err
		}
		sources = append(sources, s)
	}
	name := path.Base(location.Path)
	if !layout.IsCluster(name) {
		return sources, nil
	}
	// Earlier releases began a folder inside another one if bucket.url named that. An empty one must not hide it.
	named := &Source{URL: location.String(), Cluster: name, Aside: aside, Named: true, folder: client, timeout: timeout}
	if len(sources) > 0 && !aside {
		if err := named.glance(ctx); err != nil || !named.HasStreams || slices.ContainsFunc(sources, func(s *Source) bool { return s.HasStreams }) {
			return sources, err
		}
	}
	return []*Source{named}, nil
}

// clustersIn finds the clusters' folders in a store, with one request for each folder.
func clustersIn(ctx context.Context, store objects.Store) (names []string, _ error) {
	for after, more := "", true; more; {
		more = false
		for o, err := range store.List(ctx, "", after, 0) {
			if err != nil {
				return nil, err
			}
			name, _, isFolder := strings.Cut(o.Key, "/")
			if !isFolder {
				continue
			}
			if layout.IsCluster(name) {
				names = append(names, name)
			}
			after = name + "0" // the character after the slash
			more = true
			break
		}
	}
	return names, nil
}

// glance reads just enough of a folder to tell it from those of other clusters.
func (s *Source) glance(ctx context.Context) error {
	manifest, err := s.firstKey(ctx, layout.ManifestsPrefix)
	if err != nil {
		return err
	}
	if m, ok := layout.ParseManifest(manifest); ok {
		s.Began = max(m.Time-chunk.Timestamp(m.ClockMillis), 1)
	}
	marks, err := s.list(ctx, layout.LeftPrefix, layout.LeasesPrefix)
	if err != nil {
		return err
	}
	s.Left = marks.own.Left()
	part, err := s.firstKey(ctx, layout.PartsPrefix)
	if err != nil {
		return err
	}
	s.HasStreams = part != ""
	if _, s.HasMessages = layout.ParsePart(part); s.HasMessages {
		return nil
	}
	return s.retry(ctx, func() error { return s.glanceAtRestorePoints(ctx) })
}

// glanceAtRestorePoints looks for the messages of streams that are too small for a part.
func (s *Source) glanceAtRestorePoints(ctx context.Context) error {
	for o, err := range s.folder.List(ctx, layout.RestorePointsPrefix, "", 0) {
		if err != nil {
			return err
		}
		s.HasStreams = true
		if point, ok := layout.ParseRestorePoint(o.Key); ok && point.First < point.Next {
			s.HasMessages = true
			break
		}
	}
	return nil
}

// firstKey returns "" if no key has the prefix.
func (s *Source) firstKey(ctx context.Context, prefix string) (key string, err error) {
	err = s.retry(ctx, func() error {
		for o, err := range s.folder.List(ctx, prefix, "", 1) {
			key = o.Key
			return err
		}
		return nil
	})
	return key, err
}

// String returns the URL that names the source.
func (s *Source) String() string {
	if s.Aside {
		return s.URL + "/" + strings.TrimSuffix(layout.AsidePrefix, "/")
	}
	return s.URL
}

// retry repeats a request until the store has answered, for up to s.timeout after the first failure.
func (s *Source) retry(ctx context.Context, request func() error) error {
	var deadline time.Time
	for {
		err := request()
		if deadline.IsZero() {
			deadline = time.Now().Add(s.timeout)
		}
		if err == nil || isLost(err) || ctx.Err() != nil {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%w: %w", ErrStore, err)
		}
		if !wait.Sleep(ctx, retryPause) {
			return ctx.Err()
		}
	}
}

// ErrStore means that requests have kept failing. It says nothing about the objects.
var ErrStore = errors.New("the bucket can't be read")

func isLost(err error) bool {
	return errors.Is(err, objects.ErrNotFound) || errors.Is(err, objects.ErrArchived) || errors.Is(err, saving.ErrDamaged)
}

// list lists the keys with some prefixes. Restore points must come before their parts.
func (s *Source) list(ctx context.Context, prefixes ...string) (*Listing, error) {
	l := &Listing{aside: s.Aside}
	for _, prefix := range prefixes {
		if s.Aside && prefix != "" || strings.HasPrefix(prefix, layout.RestorePointsPrefix) {
			if err := s.listInto(ctx, l, layout.AsidePrefix+prefix); err != nil {
				return nil, err
			}
		}
		if err := s.listInto(ctx, l, prefix); err != nil {
			return nil, err
		}
	}
	return l, nil
}

func (s *Source) listInto(ctx context.Context, l *Listing, prefix string) error {
	for after, ended := "", false; !ended; {
		err := s.retry(ctx, func() error {
			from := after
			for o, err := range s.folder.List(ctx, prefix, from, 0) {
				if err != nil && after != from {
					return nil // the timeout starts again for a list that has advanced
				}
				if err != nil {
					return err
				}
				l.add(o)
				after = o.Key
			}
			ended = true
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Has reports whether the folder has objects of a stream.
func (s *Source) Has(ctx context.Context, stream chunk.Incarnation) (bool, error) {
	l, err := s.list(ctx, layout.RestorePointsOf(stream), layout.PartsOf(stream))
	return err == nil && len(l.streams()) > 0, err
}

// content is a whole part or restore point that has been checked.
type content struct {
	*archive.Contents
	chunks []*archive.Chunk
	err    error // *Damage, ErrStore, or that of the context
}

func (s *Source) storeOf(aside bool) objects.Store {
	if aside {
		return objects.Within(s.folder, strings.TrimSuffix(layout.AsidePrefix, "/"))
	}
	return s.folder
}

func (s *Source) read(ctx context.Context, p *piece) (c content) {
	if p.known != nil {
		return *p.known
	}
	if p.flaw != "" {
		return content{err: p.damage(p.flaw)}
	}
	keep := func(one *archive.Chunk) error {
		c.chunks = append(c.chunks, one)
		return nil
	}
	err := s.retry(ctx, func() (err error) {
		c.chunks = nil
		if p.restorePoint != nil {
			c.Contents, err = saving.ReadRestorePoint(ctx, s.storeOf(p.aside), *p.restorePoint, keep)
		} else {
			c.Contents, err = saving.ReadPart(ctx, s.storeOf(p.aside), *p.part, keep)
		}
		return err
	})
	if isLost(err) {
		err = p.damage(whyLost(err))
	}
	c.err = err
	return c
}

func whyLost(err error) string {
	if bad, ok := errors.AsType[*archive.FormatError](err); ok {
		return "is damaged at " + bad.Error()
	}
	if errors.Is(err, saving.ErrDamaged) {
		return "has the content of another key"
	}
	if errors.Is(err, objects.ErrArchived) {
		return "is archived; move it back to a storage class that can be read"
	}
	return "has vanished"
}

// readAll yields the pieces in order. A gap has no content.
func (s *Source) readAll(ctx context.Context, pieces []piece) iter.Seq2[*piece, content] {
	return func(yield func(*piece, content) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var ahead []chan content
		for i := range pieces {
			for len(ahead) < min(readAhead, len(pieces)-i) {
				p := &pieces[i+len(ahead)]
				done := make(chan content, 1)
				ahead = append(ahead, done)
				if p.isGap() {
					done <- content{}
					continue
				}
				go func() { done <- s.read(ctx, p) }()
			}
			c := <-ahead[0]
			ahead = ahead[1:]
			if !yield(&pieces[i], c) {
				return
			}
		}
	}
}

func (s *Source) readManifest(ctx context.Context, l *Listing, key layout.Manifest) (m *archive.Manifest, err error) {
	damage := &Damage{Key: l.pathOf(key.Key()), Why: flawOf(l.own.Flawed, key.Key())}
	if damage.Why != "" {
		return nil, damage
	}
	err = s.retry(ctx, func() (err error) {
		m, err = saving.ReadManifest(ctx, s.storeOf(s.Aside), key)
		return err
	})
	if isLost(err) {
		damage.Why = whyLost(err)
		return nil, damage
	}
	return m, err
}
