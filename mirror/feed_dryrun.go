package mirror

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// preview is the dry run of a feed's first reading. It applies the reading's commands to a copy of the catalog, so
// the catalog's own rules decide (R5).
type preview struct {
	view  *catalog.State // holds the feed
	feed  *catalog.Feed
	offer *sourceListing
}

// run takes the steps of definitionsSync.run.
func (p *preview) run() *Report {
	before := p.view
	feed := describeFeed(p.feed)
	suspicion := ""
	if p.feed.All {
		c := p.plan()
		suspicion = c.suspicion
		p.imports(vhostsAndPolicies(&c.file))
	}
	rows := []Mirror{}
	for i := range p.offer.streams {
		if s := &p.offer.streams[i]; !p.view.Released(p.feed, s.VHost, s.Name) {
			rows = append(rows, p.row(s))
		}
	}
	if p.feed.All {
		feed.LeftOut, feed.Deletions = p.definitions(suspicion)
	}
	noteKept(rows, "the present stream would be kept", p.offer, before, p.view)
	slices.SortFunc(rows, byName)
	return &Report{[]Feed{feed}, rows}
}

func (p *preview) do(command catalog.Body) error {
	var result catalog.Result
	p.view, result, _ = p.view.Do(catalog.Command{At: p.feed.Created, Body: command})
	return result.Err()
}

func (p *preview) plan() *changes {
	c := planChanges(p.view, p.feed, p.offer.all)
	_ = p.do(&catalog.MarkItems{Feed: p.feed.Name, Mark: c.mark, Unmark: c.unmark}) // the feed exists
	return c
}

func (p *preview) imports(file *definitions.File) *definitions.Report {
	plan := importPlan(file, p.view)
	p.view = plan.After()
	return &plan.Report
}

func (p *preview) row(s *listedStream) Mirror {
	row := Mirror{Feed: p.feed.Name, VHost: s.VHost, Stream: s.Name, State: Copying}
	if err := p.create(s); err != nil {
		row.State = stateWithout(err)
		row.Reason = err.Error()
		return row
	}
	mirror, _ := p.view.Stream(s.VHost, s.Name)
	command, after := settingsFor(p.view, mirror, &s.Stream)
	_ = p.do(command)                                                                                          // the limits were parsed
	_ = p.do(&catalog.ChangeMirror{Stream: mirror.Incarnation, Step: catalog.MirrorAttach, Feed: p.feed.Name}) // it has no other feed
	row.Reason = s.noteFor(after)
	return row
}

func (p *preview) create(s *listedStream) error {
	if reused, err := s.placeIn(p.view, p.feed); err != nil || reused != nil {
		return err
	}
	mirror := catalog.NewStream{
		VHost: s.VHost, Name: s.Name, Arguments: s.AsDeclared(), Mirror: true, Replaces: replacementFor(p.view, p.offer, s),
		Incarnation: chunk.Incarnation(p.view.Version()),
	}
	for n := range p.view.Nodes() { // stands in for the placement
		mirror.Replicas = append(mirror.Replicas[:0], n.ID)
	}
	return p.do(&catalog.CreateStreams{Streams: []catalog.NewStream{mirror}})
}

// definitions returns what the reading would leave out and delete.
func (p *preview) definitions(suspicion string) (leftOut, deletions []Definition) {
	c := p.plan()
	due := c.deletions
	reason := "the source does not have it"
	if why := whyWait(c.deletions, cmp.Or(suspicion, c.suspicion)); why != "" {
		due = nil
		reason = "it would wait, because " + why
	}
	for _, i := range c.deletions {
		deletions = append(deletions, describeItem(i, reason))
	}
	leftOut = p.delete(without(due, func(i catalog.Item) bool { return !isRoute(i) }))
	report := p.imports(&c.file)
	stay := p.delete(without(due, func(i catalog.Item) bool { return isRoute(i) || widens(i, report) }))
	return listed(slices.Concat(leftOut, leftOutBy(report), c.leftOut, stay)), listed(deletions)
}

func (p *preview) delete(items []catalog.Item) (stay []Definition) {
	for _, i := range items {
		stay = append(stay, staysAfter(i, p.do(i.Removal()))...)
	}
	return stay
}
