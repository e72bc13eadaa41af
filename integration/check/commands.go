package check

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/segstore/retention"
)

// ageSlack is what retention adds to an age limit, and as much again for the nodes' clocks.
const ageSlack = 2 * retention.ClockSlack * time.Millisecond

// grant is a dry run whose command may have taken effect. It allows the deletions that it names,
// and those by its limits until they are replaced.
type grant struct {
	*history.Command
	until time.Duration
}

// grantsOf lists the grants of one stream's commands. A node keeps the old limits until it hears
// of the new ones, which a fault can delay.
func grantsOf(commands []*history.Command, all faults) (grants []grant) {
	previewed := filter(commands, func(c *history.Command) bool { return c.Preview != nil && c.Result != history.Fail })
	for i, c := range previewed {
		g := grant{c, never}
		later := previewed[i+1:]
		if at := slices.IndexFunc(later, func(c *history.Command) bool { return c.Result == history.OK && c.Preview.Limits != nil }); at >= 0 {
			g.until = later[at].End
			for _, f := range all.during(g.until, g.until).harming("") {
				g.until = max(g.until, f.End)
			}
			g.until += tolerance * catalogLag
		}
		grants = append(grants, g)
	}
	return grants
}

// names reports whether the dry run said that all messages below an offset would go.
func (g grant) names(first uint64, at time.Duration) bool {
	return g.Start <= at && first <= g.Preview.Keeps
}

// limitsAllow reports whether a grant's limits allow that all messages below an offset are gone.
func (s *stream) limitsAllow(g grant, first uint64, at time.Duration) bool {
	return g.Start <= at && g.Preview.Limits != nil && s.exceeds(*g.Preview.Limits, first, min(at, g.until))
}

// wasDue reports whether the unit that ends at an offset certainly exceeded a grant's limits before
// its dry run began.
func (s *stream) wasDue(g grant, end uint64) bool {
	confirmedBy := func(offset uint64, t time.Duration) bool {
		m := s.at(offset)
		return m != nil && m.confirmed != nil && m.confirmed.End < t
	}
	limits := g.Preview.Limits
	if limits.AgeMax > 0 && confirmedBy(end-1, g.Start-limits.AgeMax-ageSlack) {
		return true
	}
	return limits.BytesMax > 0 && confirmedBy(end+limits.BytesMax/s.MessageBytes, g.Start)
}

// dryRunsTellAll is V28. Messages may go beyond those that a dry run named only if they have
// exceeded a limit since: by their age, or by the size of newer messages.
func dryRunsTellAll(v *resultBuilder, s *stream) {
	if !s.Operated {
		return
	}
	v.Judged += len(s.grants)
	judged := map[uint64]bool{0: true}
	keptUntil := map[string]time.Duration{} // by node: when its log certainly began earlier
	for _, seen := range s.starts() {
		if !judged[seen.first] {
			s.explainDeletion(v, seen, keptUntil[seen.node])
		}
		judged[seen.first] = true
		keptUntil[seen.node] = seen.from
	}
}

// explainDeletion looks for the grant that allows a deletion, which happened after a given time.
func (s *stream) explainDeletion(v *resultBuilder, seen logStart, after time.Duration) {
	why := "no limit allows that"
	for _, g := range s.grants {
		allowed := g.until >= after && s.limitsAllow(g, seen.first, seen.to)
		if g.names(seen.first, seen.to) || allowed && !s.wasDue(g, seen.first) {
			return
		}
		if allowed {
			why = fmt.Sprintf("the dry run of %s kept those from offset %d on, although they were beyond its limits", describe(g.Command), g.Preview.Keeps)
		}
	}
	v.failAt(seen.to, "%s has deleted the messages below offset %d; %s", seen.node, seen.first, why)
}

// logStart is a node's first offset at some time of a period.
type logStart struct {
	from, to time.Duration
	node     string
	first    uint64
}

// starts lists all first offsets that were seen, in the order of time. A log that continues a part is not the stream's start.
func (s *stream) starts() (list []logStart) {
	for _, l := range s.leaders {
		list = append(list, logStart{l.At - sampleAge, l.At, l.Node, l.First})
	}
	for _, census := range s.censuses {
		for _, c := range filter(census.Copies, func(c history.Copy) bool { return !c.Unknown }) {
			if !slices.ContainsFunc(census.Parts, func(p history.Copy) bool { return p.First < c.First && c.First <= p.Next }) {
				list = append(list, logStart{census.Start, census.End, c.Node, c.First})
			}
		}
	}
	for _, r := range s.replicas {
		if !slices.ContainsFunc(s.parts, func(p *history.Part) bool { return p.First < r.First && r.First <= p.Next }) {
			list = append(list, logStart{s.finished, s.finished, r.Node, r.First})
		}
	}
	slices.SortStableFunc(list, func(a, b logStart) int { return cmp.Compare(a.to, b.to) })
	return list
}

func describe(c *history.Command) string {
	return "`" + c.Line + "` at " + c.Start.Round(100*time.Millisecond).String()
}

// majorityHolds is V29. It judges every census after a command with exit 0, because most commands
// only begin a change.
func majorityHolds(v *resultBuilder, s *stream) {
	var reported *history.Command
	for i, census := range s.censuses {
		var last *history.Command
		for _, c := range s.commands {
			if c.Result == history.OK && c.End <= census.End {
				last = c
			}
		}
		if last == nil || last == reported || s.pauses.deleted(census.Start, census.End) {
			continue
		}
		v.Judged++
		for offset, m := range s.stored() {
			if slices.ContainsFunc(census.Parts, func(p history.Copy) bool { return p.First <= offset && offset < p.Next }) {
				continue
			}
			holders := holdersOf(census, offset)
			if 2*len(holders) > census.Voters || m.confirmed == nil || m.confirmed.End >= census.Start || s.mayStartAt(offset+1, census.End) {
				continue
			}
			if voters := fewestVoters(s.censuses[:i+1], m.sent.Start); 2*len(holders) <= voters {
				f := v.failAt(census.End, "after %s, the confirmed offset %d is only on %v, although %d replicas count", describe(last), offset, holders, voters)
				f.Ops = []history.Op{*m.confirmed}
				reported = last
				break
			}
		}
	}
}

// holdersOf returns the nodes whose files may have an offset.
func holdersOf(census *history.Census, offset uint64) (nodes []string) {
	for _, c := range census.Copies {
		if (c.Unknown || c.First <= offset && offset < c.Next) && !slices.Contains(nodes, c.Node) {
			nodes = append(nodes, c.Node)
		}
	}
	return nodes
}

// fewestVoters returns the fewest voters that a stream may have had since a time. A new voter may
// lack what the others confirmed just before it began to count, but it takes no copy away.
func fewestVoters(censuses []*history.Census, since time.Duration) (fewest int) {
	for _, c := range slices.Backward(censuses) {
		if fewest == 0 || c.Voters < fewest {
			fewest = c.Voters
		}
		if c.End <= since {
			break
		}
	}
	return fewest
}

// operatorWorked is V31. Without it, the other checkers would pass a cluster that refuses every command.
func operatorWorked(v *resultBuilder, h *history.History) {
	v.Judged = len(h.Commands)
	worked := func(c *history.Command) bool {
		return c.Changed && len(faults(h.Faults).during(c.Start, c.End).harming("")) > 0
	}
	if !slices.ContainsFunc(h.Commands, worked) {
		v.failAt(0, "none of the operator's %d commands took effect during a fault", len(h.Commands))
	}
}

// pauses are the periods in which nobody expects a confirm from a stream.
type pauses []*history.Pause

func pausesOf(h *history.History, stream string) pauses {
	return filter(h.Pauses, func(p *history.Pause) bool { return p.Stream == stream })
}

// deleted reports whether the stream may have been deleted at some time of a period.
func (list pauses) deleted(from, to time.Duration) bool {
	return slices.ContainsFunc(list, func(p *history.Pause) bool { return p.Deleted && p.Start <= to && p.End >= from })
}

// lastEnd returns when the stream was last paused, up to a given time.
func (list pauses) lastEnd(at time.Duration) (end time.Duration) {
	for _, p := range list {
		if p.Start <= at {
			end = max(end, min(p.End, at))
		}
	}
	return end
}
