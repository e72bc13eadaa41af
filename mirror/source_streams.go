package mirror

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// twinsTimeout bounds the time for which an import waits for the sources.
const twinsTimeout = 10 * time.Second

// SourceStreams asks the sources of all feeds for their streams. The returned function names the feed
// whose source has a given stream, or returns "". A source that does not answer is assumed to have every
// stream that its feed would select.
func (s *Service) SourceStreams(ctx context.Context) func(vhost, name string) (feed string) {
	ctx, cancel := context.WithTimeout(ctx, twinsTimeout)
	defer cancel()
	view := s.parts.Cluster.View()
	feeds := slices.Collect(view.Feeds())
	has := make([]func(vhost, name string) bool, len(feeds))
	each(len(feeds), func(i int) { has[i] = s.streamsOf(ctx, feeds[i]) })
	return func(vhost, name string) string {
		for i, f := range feeds {
			if has[i](vhost, name) && !view.Released(f, vhost, name) {
				return f.Name
			}
		}
		return ""
	}
}

func (s *Service) streamsOf(ctx context.Context, f *catalog.Feed) func(vhost, name string) bool {
	s.mu.Lock()
	from := s.feed(f).source
	s.mu.Unlock()
	if from == nil {
		return f.Taker()
	}
	o, err := from.offer(ctx, f)
	if err != nil {
		return f.Taker()
	}
	streams := streamsIn(o.all.Definitions)
	return func(vhost, name string) bool { return streams[qualifiedName{f.SourceVHost(vhost), name}] }
}
