package definitions

import (
	"fmt"

	"github.com/millrace/millrace/cluster/catalog"
)

// leftToFeed refuses to create a stream that exists in a cluster that this one mirrors (a feed's source).
// An empty stream would take the mirror's name, or make an unmirrored stream look migrated.
func (p *Plan) leftToFeed(e Entry) error {
	if _, exists := p.state.Stream(e.VHost, e.Name); exists {
		return nil
	}
	if p.options.SourceStreams == nil {
		p.options.SourceStreams = takenByFeeds(p.state)
	}
	if feed := p.options.SourceStreams(e.VHost, e.Name); feed != "" {
		return fmt.Errorf("it is left to a feed, because the source of %q has it; millrace stream create makes an empty one", feed)
	}
	return nil
}

// takenByFeeds stands in for Options.SourceStreams where no source can be asked. It goes by which streams
// each feed selects.
func takenByFeeds(view *catalog.State) func(vhost, name string) (feed string) {
	var names []string
	var takers []func(vhost, name string) bool
	for f := range view.Feeds() {
		names = append(names, f.Name)
		takers = append(takers, f.Taker())
	}
	return func(vhost, name string) string {
		for i, takes := range takers {
			if takes(vhost, name) {
				return names[i]
			}
		}
		return ""
	}
}
