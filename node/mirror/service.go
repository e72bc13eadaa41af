package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// readEvery is how often the metadata's leader reads a source's definitions.
const readEvery = 30 * time.Second

// Service runs one node's workers, and serves the calls about mirrors.
type Service struct {
	parts  admin.Parts
	peers  *admin.Peers
	memory memory
	tasks  sync.WaitGroup

	mu      sync.Mutex // guards the maps, and the readings in feeds
	workers map[chunk.Incarnation]*worker
	feeds   map[feedID]*feedState
}

// feedID tells a feed from a later one of its name.
type feedID struct {
	name    string
	created chunk.Timestamp
}

func idOf(f *catalog.Feed) feedID { return feedID{f.Name, f.Created} }

// feedState is what one node has for a feed.
type feedState struct {
	source  *source
	err     error         // why source is nil
	reading chan struct{} // held while the definitions are taken over

	// The last reading by this node, as the metadata's leader.
	readAt       time.Time
	notes        []Mirror
	failure      string
	failingSince time.Time
}

// New adds the calls to a server that is not serving yet.
func New(server *admin.Server, parts admin.Parts) *Service {
	parts.Log = parts.Log.ResetNamed("mirror")
	s := &Service{parts: parts, peers: server.Peers, workers: map[chunk.Incarnation]*worker{}, feeds: map[feedID]*feedState{}}
	s.extend(server)
	return s
}

// Run keeps the workers equal to the mirrors that this node leads, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	defer s.tasks.Wait()
	defer s.reconcile(ctx, catalog.New()) // closes the sources
	changed := make(chan struct{}, 1)
	defer s.parts.Cluster.Subscribe(func(changes []catalog.Change) {
		if slices.ContainsFunc(changes, concernsMirror) {
			select {
			case changed <- struct{}{}:
			default:
			}
		}
	})()
	var last *catalog.State
	for tick := time.Tick(time.Second); ; {
		if view := s.parts.Cluster.View(); view != last {
			last = view
			s.reconcile(ctx, view)
		}
		s.readDue(ctx, last)
		select {
		case <-changed:
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

func concernsMirror(c catalog.Change) bool {
	return c.Stream != nil && c.Stream.Mirrored() || c.Before != nil && c.Before.Mirrored()
}

// feed must be called under the lock.
func (s *Service) feed(f *catalog.Feed) *feedState {
	state := s.feeds[idOf(f)]
	if state == nil {
		state = &feedState{reading: make(chan struct{}, 1)}
		if state.source, state.err = newSource(f, &s.memory); state.err != nil {
			state.source = nil
		}
		s.feeds[idOf(f)] = state
	}
	return state
}

// reconcile replaces a worker whenever its epoch, feed or halt has changed. The replica refuses the
// batches of an old worker that is still running.
func (s *Service) reconcile(ctx context.Context, view *catalog.State) {
	var led []*catalog.Stream
	for stream := range view.Streams() {
		if stream.Mirrored() && stream.Leader.Node == s.parts.Cluster.Node() {
			led = append(led, stream)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.workers
	s.workers = make(map[chunk.Incarnation]*worker, len(led))
	for _, stream := range led {
		var from *source
		if f := view.FeedOf(stream); f != nil {
			from = s.feed(f).source
		}
		w := old[stream.Incarnation]
		if w != nil && w.source == from && w.stream.Epoch == stream.Epoch && w.stream.Mirror == stream.Mirror {
			delete(old, stream.Incarnation)
		} else {
			w = s.start(ctx, stream, from)
		}
		s.workers[stream.Incarnation] = w
	}
	for _, w := range old {
		w.cancel()
	}
	for id, state := range s.feeds {
		// A reading may know a feed that is newer than the view.
		if f, ok := s.parts.Cluster.View().Feed(id.name); !ok || idOf(f) != id || ctx.Err() != nil {
			if delete(s.feeds, id); state.source != nil {
				state.source.close()
			}
		}
	}
}

func (s *Service) start(ctx context.Context, stream *catalog.Stream, from *source) *worker {
	w := newWorker(&s.parts, stream, from)
	if ctx, w.cancel = context.WithCancel(ctx); w.copies() {
		s.tasks.Go(func() { w.run(ctx) })
	}
	return w
}

// readDue starts the readings that are due on the metadata's leader. Other nodes forget theirs.
func (s *Service) readDue(ctx context.Context, view *catalog.State) {
	leads := s.parts.Cluster.RaftStatus().Leads
	s.mu.Lock()
	defer s.mu.Unlock()
	for f := range view.Feeds() {
		switch state := s.feed(f); {
		case !leads:
			state.readAt, state.notes, state.failure = time.Time{}, nil, ""
		case time.Since(state.readAt) >= readEvery && len(state.reading) == 0:
			state.readAt = time.Now()
			s.tasks.Go(func() { _ = s.readFeed(ctx, f.Name) }) // it records its failure
		}
	}
}

// readFeed takes over the present definitions of a feed's source.
func (s *Service) readFeed(ctx context.Context, name string) error {
	f, err := s.currentFeed(ctx, name)
	if err != nil {
		return err
	}
	s.mu.Lock()
	state := s.feed(f)
	state.readAt = time.Now()
	s.mu.Unlock()
	select {
	case state.reading <- struct{}{}:
		defer func() { <-state.reading }()
	case <-ctx.Done():
		return ctx.Err()
	}
	notes, err := s.readFrom(ctx, idOf(f), state)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		state.notes = notes
	} else if state.failure == "" {
		state.failingSince = time.Now()
		s.parts.Log.Warn("a feed can't take over its source's definitions", "feed", name, "error", err)
	}
	state.failure = admin.ErrorText(err)
	return err
}

func (s *Service) readFrom(ctx context.Context, id feedID, state *feedState) ([]Mirror, error) {
	f, ok := s.parts.Cluster.View().Feed(id.name)
	if !ok || state.err != nil {
		return nil, state.err
	}
	o, err := state.source.offer(ctx, f)
	if err != nil {
		return nil, err
	}
	if f, ok = s.parts.Cluster.View().Feed(id.name); !ok || idOf(f) != id { // it has ended while the source answered
		return nil, nil
	}
	return s.takeOver(ctx, f, state.source, o)
}

func (s *Service) currentFeed(ctx context.Context, name string) (*catalog.Feed, error) {
	view, err := s.currentView(ctx)
	if err != nil {
		return nil, err
	}
	if f, ok := view.Feed(name); ok {
		return f, nil
	}
	return nil, fmt.Errorf("%w: %q", catalog.ErrFeedMissing, name)
}

// own returns what this node knows: the mirrors that it leads, and its readings.
func (s *Service) own() (p part) {
	s.mu.Lock()
	workers := slices.Collect(maps.Values(s.workers))
	for id, state := range s.feeds {
		p.Notes = append(p.Notes, state.notes...)
		if state.failure != "" {
			p.Failures = append(p.Failures, failure{id.name, state.failure, time.Since(state.failingSince) > stuckAfter})
		}
	}
	s.mu.Unlock()
	for _, w := range workers {
		p.Mirrors = append(p.Mirrors, w.status())
	}
	return p
}

// namedMax bounds the mirrors that a problem names.
const namedMax = 5

// Health sums up what this node knows. It never waits for a disk or another node.
func (s *Service) Health() (list []admin.FeedHealth) {
	p, feeds := s.own(), map[string]*admin.FeedHealth{}
	of := func(name string) *admin.FeedHealth {
		if feeds[name] == nil {
			feeds[name] = &admin.FeedHealth{Feed: name, States: map[string]int{}}
			for _, state := range states {
				feeds[name].States[string(state)] = 0
			}
		}
		return feeds[name]
	}
	rows := slices.Concat(p.Mirrors, p.unmirrored(s.parts.Cluster.View()))
	slices.SortFunc(rows, byName)
	for _, m := range rows {
		h := of(m.Feed)
		h.States[string(m.State)]++
		h.Behind, h.LagSeconds = h.Behind+m.Behind, max(h.LagSeconds, m.LagSeconds)
		switch name := fmt.Sprintf("%s (%s)", m.Stream, m.State); {
		case m.State.stopped():
			h.StoppedMirrors, h.Stopped = h.StoppedMirrors+1, append(h.Stopped, name)[:min(h.StoppedMirrors+1, namedMax)]
		case m.Stuck:
			h.StuckMirrors, h.Stuck = h.StuckMirrors+1, append(h.Stuck, name)[:min(h.StuckMirrors+1, namedMax)]
		}
	}
	for _, f := range p.Failures {
		if f.Lasting {
			of(f.Feed).Failure = f.Text
		}
	}
	for _, name := range slices.Sorted(maps.Keys(feeds)) {
		list = append(list, *feeds[name])
	}
	return list
}
