package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// stillFor is how long a source must not change before its mirror is promoted.
const stillFor = 2 * time.Second

// standing is the state of a mirror at one moment. Its leader gets it with each step of a promotion, and
// returns the new one.
type standing struct {
	Stream      chunk.Incarnation
	Force       bool
	NoHole      bool
	Epoch       chunk.Epoch
	Began       int64 // tells the worker from another one of its epoch
	Next        chunk.Offset
	Changes     uint64
	Error       string
	ContinuesAt chunk.Offset // see holePlan
	Warning     string
}

// standingsBytesMax bounds a request with standings for all streams that a cluster may have.
const standingsBytesMax = 16 << 20

var errMoving = errors.New("its source still changes; stop the publishers and consumers there")

// promote makes mirrors ordinary streams. Without Force it promotes none unless all of them are level
// twice, with no change in between, and have the stored offsets of their sources.
func (s *Service) promote(r *admin.Request, q Request) (any, error) {
	if q.Feed != "" && !q.Force {
		if err := s.complete(r, q); err != nil {
			return nil, err
		}
	}
	streams, err := selected(r.View, q)
	if err != nil {
		return nil, err
	}
	if len(streams) == 0 {
		return nil, fmt.Errorf("%w: there is nothing to promote", catalog.ErrNoMirror)
	}
	standings := make([]standing, len(streams))
	for i, stream := range streams {
		standings[i] = standing{Stream: stream.Incarnation, Force: q.Force, NoHole: q.NoHole}
	}
	if err := s.check(r, q, streams, standings); err != nil {
		return nil, err
	}
	if !q.DryRun {
		askLeaders(r.Context(), r.User, s.peers, promotePath, streams, standings)
	}
	outcomes := outcomesOf(streams)
	for i, m := range standings {
		if r.View.Agreed() < catalog.Release04 { // an older leader has planned nothing
			m.Warning = planHole(r.View, streams[i], holeRequest{Force: q.Force, NoHole: q.NoHole}).Warning
		}
		outcomes[i].ContinuesAt = uint64(max(m.Next, m.ContinuesAt))
		outcomes[i].Warning = m.Warning
		if outcomes[i].Next, outcomes[i].Error = uint64(m.Next), m.Error; m.Error == "" && !q.DryRun {
			r.Audit("mirror promoted", "stream", streams[i].Name, "vhost", streams[i].VHost, "next_offset", m.Next, "continues_at", outcomes[i].ContinuesAt, "force", q.Force)
		}
	}
	return outcomes, nil
}

// complete takes over the source's newest definitions. The promotion of a whole feed fails if a
// stream has no mirror, because that stream would be left behind unnoticed.
func (s *Service) complete(r *admin.Request, q Request) (err error) {
	if err := s.readAtLeader(r, q.Feed); err != nil {
		return err
	}
	if r.View, err = s.currentView(r.Context()); err != nil || len(q.Streams) > 0 {
		return err
	}
	report, err := s.report(r, q.Feed)
	var reasons []string
	for _, m := range report.Mirrors {
		if stream, ok := r.View.Stream(m.VHost, m.Stream); !ok || stream.Mirror.Feed != q.Feed {
			reasons = append(reasons, fmt.Sprintf("%q has no mirror: %s", m.Stream, m.Reason))
		}
	}
	return errors.Join(err, refusal(reasons))
}

func refusal(reasons []string) error {
	if len(reasons) == 0 {
		return nil
	}
	return fmt.Errorf("%w: nothing was promoted: %s", catalog.ErrUnsafe, strings.Join(firstOf(reasons), "; "))
}

// firstOf shortens a list for a message.
func firstOf(list []string) []string {
	if more := len(list) - namedMax; more > 0 {
		return append(list[:namedMax], fmt.Sprintf("and %d more", more))
	}
	return list
}

// check fills in the standings.
func (s *Service) check(r *admin.Request, q Request, streams []*catalog.Stream, standings []standing) error {
	if q.Force {
		if q.DryRun {
			askLeaders(r.Context(), r.User, s.peers, comparePath, streams, standings)
		}
		return nil
	}
	askLeaders(r.Context(), r.User, s.peers, comparePath, streams, standings)
	if first := slices.Clone(standings); allFine(standings) {
		select {
		case <-time.After(stillFor):
		case <-r.Context().Done():
			return r.Context().Err()
		}
		askLeaders(r.Context(), r.User, s.peers, comparePath, streams, standings)
		for i := range standings {
			if standings[i].Error == "" {
				standings[i].Error = admin.ErrorText(standings[i].since(first[i]))
			}
		}
	}
	if allFine(standings) {
		askLeaders(r.Context(), r.User, s.peers, referencesPath, streams, standings)
	}
	var reasons []string
	for i, m := range standings {
		if m.Error != "" {
			reasons = append(reasons, fmt.Sprintf("%q: %s", streams[i].Name, m.Error))
		}
	}
	return refusal(reasons)
}

func allFine(standings []standing) bool {
	return !slices.ContainsFunc(standings, func(m standing) bool { return m.Error != "" })
}

// since returns an error if the mirror has changed since an earlier standing.
func (m standing) since(earlier standing) error {
	switch {
	case m.Epoch != earlier.Epoch || m.Began != earlier.Began:
		return errors.New("its leader has changed; try again")
	case m != earlier:
		return errMoving
	}
	return nil
}

// askLeaders replaces each standing by the answer of its stream's leader.
func askLeaders(ctx context.Context, user string, peers *admin.Peers, path string, streams []*catalog.Stream, standings []standing) {
	indexes := map[string][]int{} // by node
	for i, stream := range streams {
		indexes[string(stream.Leader.Node)] = append(indexes[string(stream.Leader.Node)], i)
	}
	var all sync.WaitGroup
	for node, list := range indexes {
		all.Go(func() {
			var sent, got []standing
			for _, i := range list {
				sent = append(sent, standings[i])
			}
			err := admin.ErrNotLed
			if node != "" {
				got, err = ask[[]standing](ctx, user, peers, node, path, sent)
			}
			for k, i := range list {
				if err != nil || len(got) != len(list) {
					standings[i].Error = fmt.Sprint("its leader gives no answer: ", err)
				} else {
					standings[i] = got[k]
				}
			}
		})
	}
	all.Wait()
}

// atLeader takes one step of a promotion with the workers of this node.
func (s *Service) atLeader(step func(*worker, context.Context, standing) (standing, error)) admin.Handler {
	return func(r *admin.Request) (any, error) {
		var standings []standing
		if err := r.ReadLenientJSON(&standings, standingsBytesMax); err != nil {
			return nil, err
		}
		view, err := s.currentView(r.Context())
		if err != nil {
			return nil, err
		}
		each(len(standings), func(i int) {
			w, err := s.awaitWorker(r.Context(), view, standings[i].Stream)
			if err == nil {
				standings[i], err = step(w, r.Context(), standings[i])
			}
			standings[i].Error = admin.ErrorText(err)
		})
		return standings, nil
	}
}

// awaitWorker gives this node a moment to learn of a new mirror, or of its feed.
func (s *Service) awaitWorker(ctx context.Context, view *catalog.State, stream chunk.Incarnation) (w *worker, err error) {
	wanted, ok := view.Incarnation(stream)
	err = poll(ctx, 2*time.Second, func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		w = s.workers[stream]
		return !ok || w != nil && w.stream.Epoch >= wanted.Epoch && w.stream.Mirror.Feed == wanted.Mirror.Feed
	})
	if err != nil || !ok {
		return nil, admin.ErrNotLed
	}
	return w, nil
}

func poll(ctx context.Context, patience time.Duration, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for tick := time.Tick(5 * time.Millisecond); !done(); <-tick {
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// settle writes the pending offsets, and returns the committed end.
func (w *worker) settle(ctx context.Context, m standing) (standing, error) {
	replica, err := w.replica()
	if err != nil {
		return m, err
	}
	end, err := readEnd(ctx, replica)
	if err != nil {
		return m, err
	}
	p := w.seen()
	m.Epoch, m.Began, m.Next, m.Changes = w.stream.Epoch, p.started.UnixNano(), end.Next, p.changes
	return m, nil
}

func (w *worker) awaitLevel(ctx context.Context, m standing) (standing, error) {
	return m, w.compare(ctx)
}

func (w *worker) compareFor(ctx context.Context, m standing) (standing, error) {
	if !m.Force {
		if err := w.compare(ctx); err != nil {
			return m, err
		}
	}
	m, err := w.settle(ctx, m)
	w.planHole(&m)
	return m, err
}

// planHole notes in a settled standing where the stream continues, and returns the holes for that.
func (w *worker) planHole(m *standing) *chunk.Holes {
	s := *w.stream
	s.Holes = w.holes()
	plan := planHole(w.parts.Cluster.View(), &s, holeRequest{m.Force, m.NoHole, m.Next, w.seen().end})
	m.ContinuesAt = plan.ContinuesAt
	m.Warning = plan.Warning
	return plan.Holes
}

// promote returns when the stream takes publishers. The catalog refuses if another leader could have
// copied more.
func (w *worker) promote(ctx context.Context, compared standing) (standing, error) {
	release, err := w.freeze(ctx)
	if err != nil {
		return compared, err
	}
	defer release()
	m, err := w.settle(ctx, compared)
	if err == nil && !m.Force {
		err = m.since(compared)
	}
	if err == nil {
		err = w.change(ctx, catalog.ChangeMirror{Step: catalog.MirrorPromote, Holes: w.planHole(&m)})
	}
	if err != nil {
		return m, err
	}
	w.cancel()
	// A next leader learns of the promotion from the catalog, so a timeout is no failure.
	_ = poll(ctx, commitTimeout, func() bool {
		replica, err := w.replica()
		return err != nil || !replica.Mirrored()
	})
	return m, nil
}
