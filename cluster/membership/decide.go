package membership

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// This file decides what a starting node does next. It has no clock and no I/O. ../DESIGN.md has the rules and their limits.

// facts is all that decide knows.
type facts struct {
	// From the node's files:
	id       identity.Identity
	dir      string
	streams  int               // that have files there
	others   []protocol.NodeID // the other members in its address book
	oldCopy  bool              // a witness has shown that the directory is an old copy
	accepted bool              // AcceptFile exists
	stored   storedMembership  // read only for a member that is an old copy or lacks answers

	// From its settings:
	offline bool // it has no way to talk to other nodes
	joins   Joins
	me      introduction

	// From its neighbours:
	answers    answers                    // of this round
	records    map[protocol.NodeID]record // the latest of each node that has answered in any round
	neighbours []introduction             // those that have lately answered or called
	inClusters []introduction             // those whose latest word, however old, names a cluster
	missedBy   *introduction              // the last node that has called this one as its missing member
	oldCluster error                      // they are of a cluster below catalog.Floor, and run an earlier release

	listened      time.Duration // since the start
	waitedForTurn time.Duration // see decision.waitsForTurn
}

type startStep int

const (
	stepWait         startStep = iota
	stepOpen                   // open raft
	stepStop                   // end the start with err
	stepJoin                   // ask nodes for admission
	stepStartOver              // drop the metadata, to join under a new disk id
	stepFollowCaller           // found no cluster, to join that of nodes[0]
	stepVolunteer              // pledge to itself
	stepWithdraw               // take its pledge back
	stepFound                  // ask nodes for their pledges, and found a cluster if enough agree
)

type decision struct {
	step  startStep
	why   string // what the node waits for; with stepOpen, a warning or ""
	err   error
	nodes []introduction
	// markAt has the addresses of members to ask first for a catalog.MarkOutdated. If one succeeds, the node opens its raft.
	markAt []string
	// waitsForTurn means that only old copies with an earlier turn keep this one from opening its raft.
	waitsForTurn bool
}

func waitFor(format string, args ...any) decision { return decision{why: fmt.Sprintf(format, args...)} }
func stopWith(err error) decision                 { return decision{step: stepStop, err: err} }

// complaint is the log message of a node that has been waiting for a while.
func (decision) complaint(f facts) string {
	switch {
	case f.oldCluster != nil:
		return "the node is not ready"
	case f.id.Joining:
		return "no cluster yet"
	case f.oldCopy:
		return "the node is not ready"
	}
	return "waiting for the cluster's other nodes"
}

func decide(f facts) decision {
	switch {
	case f.oldCopy && f.stored.soleVoter:
		return stopWith(oldCopyError(f.id.Node, f.dir))
	case f.offline && (f.id.Joining || f.id.Together):
		return stopWith(fmt.Errorf("%w: node %q is one of several and has no way to talk to them; give it cluster.secret_file or node.tls.cert",
			identity.ErrMismatch, f.id.Node))
	case f.offline:
		return decision{step: stepOpen}
	case f.answers.twin != nil:
		return stopWith(f.answers.twin)
	case f.oldCluster != nil:
		return waitFor("%v", f.oldCluster)
	case f.id.Joining:
		d := f.search()
		if d.step == stepWait {
			d.why += f.answers.explainFailures()
		}
		return d
	case f.id.Founding && f.joins.Alone() && f.missedBy != nil && f.missedBy.Cluster != f.id.Cluster:
		return decision{step: stepFollowCaller, nodes: []introduction{*f.missedBy}, why: "it joins the cluster that misses it"}
	}
	return f.comeBack()
}

// search decides for a node that no cluster has admitted yet.
func (f facts) search() decision {
	if members := f.answers.members; len(members) > 0 {
		return decision{step: stepJoin, nodes: members}
	}
	own := slices.ContainsFunc(f.inClusters, func(x introduction) bool { return x.Cluster == f.id.Cluster })
	joinable := slices.IndexFunc(f.inClusters, func(x introduction) bool { return !x.noInvitation })
	switch {
	case len(f.answers.strangers) > 0 && !own:
		return stopWith(errors.Join(slices.Collect(maps.Values(f.answers.strangers))...))
	case joinable >= 0:
		x := f.inClusters[joinable]
		return waitFor("it waits for %s at %s, which knows cluster %s but can't admit nodes now; start that cluster's missing members, or if it is gone for good, %s",
			x.Node, x.Address, x.Cluster, f.howToForget())
	case len(f.inClusters) > 0:
		x := f.inClusters[0]
		return waitFor("%s of cluster %s has called this address, but no member answers at the addresses in join; "+
			"to join that cluster, add %s to join; to found another, give it a secret or certificates of its own, and restart this node", x.Node, x.Cluster, x.Address)
	case f.joins.Expect <= 1 && f.id.Cluster == "" && f.listsOnlyItself():
		return waitFor("join names only this node, and a node with a join list founds no cluster alone; add a member to join, or remove that setting to found a new cluster")
	case f.joins.Expect <= 1 || f.id.Cluster != "":
		return waitFor("no member of a cluster answers")
	case f.streams > 0:
		return waitFor("%v", identity.StrayStreams(f.dir, f.streams))
	}
	return f.found()
}

func (f facts) listsOnlyItself() bool {
	leadsElsewhere := func(addr string) bool { return addr != f.me.Address && !slices.Contains(f.answers.own, addr) }
	return len(f.joins.Addresses) > 0 && !slices.ContainsFunc(f.joins.Addresses, leadsElsewhere)
}

func (f facts) howToForget() string {
	if f.id.Cluster != "" {
		return "stop its nodes, and start this one with an empty data directory"
	}
	return "stop its nodes, and restart this one"
}

// comeBack decides for a node whose files say that it is a member.
func (f facts) comeBack() decision {
	known := f.others
	if f.stored.soleVoter { // its log lacks no removal, but its address book may
		known = slices.DeleteFunc(slices.Clone(known), func(n protocol.NodeID) bool { return !slices.Contains(f.stored.members, n) })
	}
	others := othersToAsk(f.id.Node, known, f.records)
	switch freshness := judge(f.id, f.records, len(others)); {
	case f.id.Recovered: // the operator has given up all that others may know
		return decision{step: stepOpen}
	case freshness == replaced:
		return decision{step: stepStartOver, why: "it joins anew"}
	case freshness == unsure:
		return waitFor("%s", waitsForNodes(silentNodes(others, f.records)))
	case f.oldCopy:
		return f.awaitMark()
	case len(known) == 0 && f.listened < soleListens:
		return waitFor("it listens for the call of a cluster that misses it")
	}
	return decision{step: stepOpen}
}

// awaitMark decides for an old copy; see outdated.go.
func (f facts) awaitMark() decision {
	d := waitFor("its data directory is an old copy, so it waits for the other nodes to form a quorum")
	for _, node := range slices.Sorted(maps.Keys(f.answers.records)) {
		if r := f.answers.records[node]; r.entered {
			d.markAt = append(d.markAt, r.address)
		}
	}
	accept := filepath.Join(f.dir, AcceptFile)
	turn := turnOf(f.id.Node, f.others, f.answers.records)
	d.waitsForTurn = turn > 0
	switch missing := silentNodes(f.others, f.answers.records); {
	case f.accepted:
		d.step = stepOpen
		d.why = "the node starts from an old copy without the missing nodes, because of " + accept
	case turn > 0 && f.waitedForTurn >= time.Duration(turn)*turnTimeout:
		d.step = stepOpen
		d.why = "too few nodes have a current data directory: the cluster continues from the newest copies"
	case len(missing) > 0:
		d.why += fmt.Sprintf("; missing: %s; if they are lost for good, create the file %s to give up what only they have", commaList(missing), accept)
	}
	return d
}

// found takes the next step towards a new cluster; see found.go.
func (f facts) found() decision {
	me := f.me
	others := slices.DeleteFunc(slices.Clone(f.neighbours), func(x introduction) bool { return x.Node == me.Node })
	first := func(holds func(introduction) bool) (introduction, bool) {
		at := slices.IndexFunc(others, holds)
		if at < 0 {
			return introduction{}, false
		}
		return others[at], true
	}
	switch {
	case me.Pledge == noPledge:
		here := fmt.Sprintf("%d of %d expected nodes are here (%s)", len(others)+1, me.Expect, names(me, others))
		if len(others)+1 < me.Expect {
			return decision{why: here}
		}
		if x, ok := first(func(x introduction) bool { return x.precedes(me) || x.isFounder() }); ok {
			return waitFor("waiting for %s to found the cluster", x.Node)
		}
		return decision{step: stepVolunteer, why: here}
	case !me.isFounder():
		d := waitFor("waiting for %s to found the cluster; if that node is lost for good, empty this one's data directory", me.Pledge.Founder)
		if _, gaveUp := first(func(x introduction) bool { return me.Pledge == x.support() && !x.isFounder() }); gaveUp {
			d.step = stepWithdraw
		}
		return d
	}
	if x, ok := first(func(x introduction) bool { return x.Node < me.Node && x.isFounder() }); ok {
		return decision{step: stepWithdraw, why: fmt.Sprintf("leaving the founding to %s", x.Node)}
	}
	return decision{step: stepFound, nodes: others}
}

func oldCopyError(node protocol.NodeID, dir string) error {
	return fmt.Errorf("%w: %s is from a time when %q was the only voter, and other nodes have seen a later state", metaraft.ErrOldCopy, dir, node)
}
