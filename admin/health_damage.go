package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// copyReport describes corrupt and unreachable replicas for the list of problems. It applies the same
// rule as the commands that remove replicas, so a remedy doesn't suggest a removal that is known to be
// refused.
type copyReport struct {
	repairable damageList // an intact replica is reachable, or readers use the bucket's copy
	stranded   damageList // no intact replica is reachable
	downRemedy string     // set if a node that is down must not be removed
	// unlinked has the members that count as down, although they have reported their health.
	unlinked   []string
	brokenLink bool // all members run, but not all reach each other
	keysDiffer bool
}

// damageList names damaged streams, and has the remedy for the first one.
type damageList struct {
	count  int
	names  []string
	remedy string
}

func (l *damageList) add(name, remedy string) {
	if l.count == 0 {
		l.remedy = remedy
	}
	l.count++
	if l.count <= namedMax {
		l.names = append(l.names, name)
	}
}

func (l *damageList) text(what string) string { return because(what, some(l.names, l.count)) }

// copyJudge finds out which replicas are intact from the nodes' health reports, without a further request.
type copyJudge struct {
	view   *catalog.State
	down   []string
	behind replication.Behind
	damage map[chunk.Incarnation]map[protocol.NodeID]hosting.Damage
}

// judgeCopies fills in s.Cluster.copies.
func (s *Seen) judgeCopies(view *catalog.State) {
	c := s.Cluster
	j := copyJudge{view, c.down(), c.lagging, map[chunk.Incarnation]map[protocol.NodeID]hosting.Damage{}}
	for i := range s.Nodes {
		for _, d := range s.Nodes[i].Damaged {
			if j.damage[d.Stream] == nil {
				j.damage[d.Stream] = map[protocol.NodeID]hosting.Damage{}
			}
			j.damage[d.Stream][protocol.NodeID(s.Nodes[i].Node)] = d
		}
	}
	if len(j.damage) > 0 {
		for stream := range view.Streams() {
			j.judgeDamage(stream, &c.copies)
		}
	}
	s.judgeLinks()
	c.copies.downRemedy = j.downRemedy()
}

// judgeLinks tells broken links from nodes that have stopped.
func (s *Seen) judgeLinks() {
	report := &s.Cluster.copies
	down := s.Cluster.down()
	missed := len(down) > 0
	for i := range s.Nodes {
		h := &s.Nodes[i]
		missed = missed || len(h.Unreached) > 0
		if h.Silent == "" && slices.Contains(down, h.Node) {
			report.unlinked = append(report.unlinked, h.Node)
		}
	}
	report.brokenLink = missed && len(report.unlinked) == len(down)
	report.keysDiffer = slices.ContainsFunc(s.Nodes, func(h Health) bool { return len(h.Keys.Mismatched) > 0 })
	remedy := cmp.Or(s.Cluster.linkRemedy(), when(missed, "start the nodes that are down"+scaleBack))
	for i := range s.Nodes {
		s.Nodes[i].peersRemedy = remedy
	}
}

// linkRemedy returns "" unless a broken link explains the missing nodes and replicas.
func (c *Cluster) linkRemedy() string {
	switch {
	case !c.copies.brokenLink:
		return ""
	case c.copies.keysDiffer:
		return "all nodes are running, so correct their secrets or certificates"
	case slices.ContainsFunc(c.Members, func(m Member) bool { return stalledDisk(m.DiskPace) != "" }):
		return "all nodes are running, so look at the disk that has stalled"
	}
	return "all nodes are running, so repair the network between them"
}

func (c *Cluster) downText() string {
	unlinked := c.copies.unlinked
	stopped := slices.DeleteFunc(c.down(), func(node string) bool { return slices.Contains(unlinked, node) })
	return because("down", strings.Join(stopped, ", ")) + when(len(stopped) > 0 && len(unlinked) > 0, "; ") +
		because("running, but cut off from the metadata's leader", strings.Join(unlinked, ", "))
}

func (j *copyJudge) up(node protocol.NodeID) bool { return !slices.Contains(j.down, string(node)) }

func (j *copyJudge) survey(stream *catalog.Stream) catalog.Survey {
	found := catalog.Findings{}
	for _, r := range stream.Replicas {
		_, damaged := j.damage[stream.Incarnation][r.Node]
		found[r.Node] = catalog.Finding{Damaged: damaged, Lag: when(j.behind.Has(r.Node, stream.Incarnation), "behind")}
	}
	return catalog.Survey{Up: j.up, Findings: found}
}

// judgeDamage adds a stream to the report if it has a damaged copy.
func (j *copyJudge) judgeDamage(stream *catalog.Stream, report *copyReport) {
	if j.damage[stream.Incarnation] == nil {
		return
	}
	survey := j.survey(stream)
	var damaged, absent []string // absent copies may be intact
	var shown hosting.Damage     // the leader's, if it has any
	good := false
	for _, r := range stream.Replicas {
		switch d, is := j.damage[stream.Incarnation][r.Node]; {
		case is:
			damaged = append(damaged, string(r.Node))
			if len(damaged) == 1 || r.Node == stream.Leader.Node {
				shown = d
			}
		case survey.Flaw(r) == "":
			good = true
		case r.Voter || !r.NonVoting:
			absent = append(absent, string(r.Node))
		}
	}
	name := fmt.Sprintf("%s at offset %d on %s", stream.Name, shown.Offset, strings.Join(damaged, " and "))
	repair := shell.Millrace("replica repair", stream.Name).In(stream.VHost).String()
	switch {
	case len(damaged) == 0: // that replica was removed a moment ago
	case good:
		report.repairable.add(name, repair+" fetches the damaged segments now, or says why it can't")
	case shown.InBucket:
		report.repairable.add(name, "consumers get these messages from the bucket, so don't trim the stream, but check the disk; "+
			"the damaged files leave it with the stream's retention, or with the local retention of tiered storage")
	case len(absent) > 0:
		report.stranded.add(name, fmt.Sprintf("bring back %s, which may have the only good copy, and run %s; only if that copy is lost for good, %s",
			strings.Join(absent, " or "), repair, trimRemedy(stream, shown)))
	case len(damaged) > 1:
		report.stranded.add(name, "try "+repair+"; if that fails, "+trimRemedy(stream, shown))
	case stream.Saved() && max(shown.Offset, shown.Last) < max(stream.Stored.Next, stream.Stored.RestorePoint.Next):
		report.stranded.add(name, "the bucket has these messages, and consumers get them from there once the stream's uploads have caught up, "+
			"so don't trim the stream; millrace bucket status shows what holds them up. Only if that is more damage, "+trimRemedy(stream, shown))
	default:
		report.stranded.add(name, "the stream has no other copy, so restore a backup of it with --as, and move its consumers past the damage with millrace tracking set, or "+trimRemedy(stream, shown))
	}
}

// trimRemedy says how to give up the damaged messages, and what goes with them.
func trimRemedy(stream *catalog.Stream, d hosting.Damage) string {
	if d.Resume <= d.First {
		return "trim the stream once a newer unit of retention has begun"
	}
	trim := shell.Millrace("stream trim", stream.Name).In(stream.VHost)
	if stream.IsCompact() {
		trim = trim.With("--accept", "compact")
	}
	return fmt.Sprintf("let consumers read what they can, and then run %s, which deletes the offsets %d to %d, the intact ones too%s",
		trim.With("--before", d.Resume), d.First, d.Resume-1, when(stream.Saved(), ", also from the bucket"))
}

// downRemedy returns "" if all nodes that are down could be removed.
func (j *copyJudge) downRemedy() string {
	for _, name := range j.down {
		node := protocol.NodeID(name)
		if lost := j.view.LostWithout(node, j.up); len(lost) > 0 {
			return fmt.Sprintf("start %s%s, because there is no quorum for %s without it; if it is gone for good, see millrace stream recover --help", node, scaleBack, firstOf(lost))
		}
		var needy []string
		after, streams := j.view.Shrinking(&catalog.MarkNode{ID: node, Draining: true, Leaving: true})
		for _, stream := range streams {
			if after.CanShrink(stream, j.survey(stream)) != nil {
				needy = append(needy, stream.Name)
			}
		}
		if len(needy) > 0 {
			return fmt.Sprintf("start %s, and don't remove it: too few other copies of %s are good", node, firstOf(needy))
		}
	}
	return ""
}

func firstOf(names []string) string { return some(names[:min(len(names), namedMax)], len(names)) }
