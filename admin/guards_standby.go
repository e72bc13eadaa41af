package admin

import (
	"sync"

	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
)

// A Reviewer returns notes on what one request has changed in the catalog.
type Reviewer func(before, after *catalog.State) []Finding

// ReviewOnStandby lets a Reviewer see the changes of all routes while the cluster has a feed. Call it before Handler.
func (s *Server) ReviewOnStandby(review Reviewer) { s.review = review }

// handleReviewed runs a handler, and adds the reviewer's notes. It repeats the request's own commands on a copy of
// the catalog, because the real one also has the changes of feeds and of other tenants.
func (s *Server) handleReviewed(route *Route, r *Request, handle Handler) (any, error) {
	if s.review == nil || !route.Changes() || r.fromPeer || !r.View.HasFeeds() {
		return handle(r)
	}
	before := r.View
	after := before
	var mu sync.Mutex // guards after
	r.Request = r.WithContext(actor.Watch(r.Context(), func(command catalog.Body) {
		mu.Lock()
		defer mu.Unlock()
		after, _, _ = after.Do(catalog.Command{Body: command})
	}))
	result, err := handle(r)
	mu.Lock()
	defer mu.Unlock()
	if err == nil && after != before {
		r.note(s.review(before, after)...)
	}
	return result, err
}
