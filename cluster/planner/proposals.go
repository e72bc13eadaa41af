package planner

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Proposals queues what the replicas of one node ask of the metadata (rules D1, D2, D3 in
// replication/PROTOCOL.md). It keeps one proposal of each kind for each replica.
type Proposals struct {
	node    protocol.NodeID
	waiting map[proposalKey]protocol.Proposal
	// settled is the newest configuration that a stream's leader on this node called settled,
	// and its epoch. Settled means that a majority of its voters holds the leader's commit, so
	// the voters may change again.
	settled map[chunk.Incarnation]settlement
}

type proposalKey struct {
	stream chunk.Incarnation
	kind   protocol.ProposalKind
	node   protocol.NodeID
}

type settlement struct {
	epoch   chunk.Epoch
	version protocol.ConfigVersion
}

// Proposal is a queued proposal, with the configuration that its stream's leader last
// called settled.
type Proposal struct {
	Stream chunk.Incarnation
	protocol.Proposal
	settlement
}

// NewProposals makes an empty queue.
func NewProposals(node protocol.NodeID) *Proposals {
	return &Proposals{node: node, waiting: make(map[proposalKey]protocol.Proposal), settled: make(map[chunk.Incarnation]settlement)}
}

// Add queues a new or a retried proposal. A retried one may be outdated, so the settled configuration only
// moves forward, and so does the registration that is to be replaced.
func (w *Proposals) Add(stream chunk.Incarnation, p protocol.Proposal) {
	at := w.settled[stream]
	if p.Kind == protocol.ProposeSettled && (p.Epoch > at.epoch || p.Epoch == at.epoch && p.Config > at.version) {
		w.settled[stream] = settlement{p.Epoch, p.Config}
	}
	key := proposalKey{stream, p.Kind, p.Node}
	if p.Kind == protocol.ProposeRegister {
		p.Registration = max(p.Registration, w.waiting[key].Registration)
	}
	w.waiting[key] = p
}

// Changed queues a check of each changed stream that this node leads and that has a
// leaving or demoted voter. It reports whether there was one.
func (w *Proposals) Changed(changes []catalog.Change) bool {
	added := false
	for _, x := range changes {
		switch {
		case x.Kind != catalog.StreamChanged:
		case x.Stream == nil:
			// If this node's catalog lags, the stream may already be undeleted and led here in a later epoch.
			if w.settled[x.Before.Incarnation].epoch <= x.Before.Epoch {
				delete(w.settled, x.Before.Incarnation)
			}
		case x.Stream.Leader.Node == w.node && slices.ContainsFunc(x.Stream.Replicas, func(r catalog.Replica) bool { return r.LeavingVoter() || r.Demoted() }):
			at := w.settled[x.Stream.Incarnation]
			w.Add(x.Stream.Incarnation, protocol.Proposal{Kind: protocol.ProposeSettled, Node: w.node, Epoch: at.epoch, Config: at.version})
			added = true
		}
	}
	return added
}

// Empty says whether nothing waits.
func (w *Proposals) Empty() bool { return len(w.waiting) == 0 }

// Take empties the queue, in the order of streams.
func (w *Proposals) Take() []Proposal {
	list := make([]Proposal, 0, len(w.waiting))
	for key, p := range w.waiting { // order-free: sorted below
		list = append(list, Proposal{key.stream, p, w.settled[key.stream]})
	}
	clear(w.waiting)
	slices.SortFunc(list, func(a, b Proposal) int {
		return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Node, b.Node))
	})
	return list
}

// Registrations builds the command that registers a node's emptied and damaged replicas
// again (D1). asked holds its proposals. A registration that is replaced already needs nothing:
// the replica gets the new one from the catalog, or asks again.
func Registrations(view *catalog.State, node protocol.NodeID, list []Proposal) (body *catalog.RegisterReplicas, asked []Proposal) {
	body = &catalog.RegisterReplicas{Node: node}
	for _, x := range list {
		if x.Kind != protocol.ProposeRegister {
			continue
		}
		s, ok := view.Incarnation(x.Stream)
		if !ok {
			continue
		}
		if r, ok := s.Replica(node); ok && r.Registration <= x.Registration {
			body.Streams = append(body.Streams, catalog.Registered{Stream: x.Stream, From: x.Registration})
			asked = append(asked, x)
		}
	}
	return body, asked
}

// Clearings builds the command that lets caught-up replicas vote again (D2). A leader
// repeats a refused proposal if it still applies.
func Clearings(list []Proposal) *catalog.ClearReplicas {
	body := &catalog.ClearReplicas{}
	for _, x := range list {
		if x.Kind == protocol.ProposeClear {
			body.Replicas = append(body.Replicas, catalog.Cleared{Stream: x.Stream, Node: x.Node, Registration: x.Registration, Epoch: x.Epoch})
		}
	}
	return body
}

// VoterChanges builds the command that promotes caught-up learners and demotes leaving voters. It
// changes one voter for each stream, only from a settled configuration (D3), and only if a majority
// of good copies (in sync and undamaged) remains. A refusal means that the stream has changed,
// which Changed notices.
//
// A leader says only once that its voters are settled, so the caller must queue such
// proposals again: those in settled if the command fails, and those in later always. The
// latter wait for more good copies, or for another change that may still fail.
func VoterChanges(view *catalog.State, node protocol.NodeID, list []Proposal, up func(protocol.NodeID) bool, lookup catalog.Lookup) (body *catalog.ChangeVoters, settled, later []Proposal) {
	body = &catalog.ChangeVoters{}
	changing := make(map[chunk.Incarnation]bool)
	for _, x := range list {
		s, ok := view.Incarnation(x.Stream)
		if !ok || x.epoch != s.Epoch {
			continue
		}
		if changing[x.Stream] {
			if x.Kind == protocol.ProposeSettled {
				later = append(later, x)
			}
			continue
		}
		var change *catalog.VoterChange
		switch x.Kind {
		case protocol.ProposePromote:
			change = &catalog.VoterChange{Stream: x.Stream, Epoch: x.epoch, Version: x.version, Node: x.Node, Registration: x.Registration, Voter: true}
			if !s.KeepsMajority(change, catalog.Survey{Up: up}) {
				continue // the leader proposes it again
			}
		case protocol.ProposeSettled:
			var blocked bool
			change, blocked = NextChange(s, node, x.version, up, lookup)
			if blocked {
				later = append(later, x)
			}
			if change == nil {
				continue
			}
			settled = append(settled, x)
		default:
			continue
		}
		changing[x.Stream] = true
		body.Changes = append(body.Changes, *change)
	}
	return body, settled, later
}

// Removals builds the command that removes the demoted replicas of the streams that a node leads.
// It needs a settled configuration, because only then a majority of the remaining voters holds all
// that the demoted one has acknowledged (D3). The caller must queue the proposals in again once
// more, because the command may fail or the replica may have to wait.
func Removals(view *catalog.State, node protocol.NodeID, list []Proposal, up func(protocol.NodeID) bool, lookup catalog.Lookup) (body *catalog.RemoveReplicas, again []Proposal) {
	body = &catalog.RemoveReplicas{}
	for _, x := range list {
		s, ok := view.Incarnation(x.Stream)
		if !ok || x.Kind != protocol.ProposeSettled || s.Leader.Node != node || x.epoch != s.Epoch || x.version != s.ConfigVersion {
			continue
		}
		at := slices.IndexFunc(s.Replicas, func(r catalog.Replica) bool { return r.Demoted() && r.Node != node })
		if at < 0 {
			continue
		}
		again = append(again, x)
		if found, ok := lookup(s); ok && (catalog.Survey{Up: up, Findings: found}).GoodMajority(s.Replicas) {
			body.Replicas = append(body.Replicas, catalog.Removed{Stream: s.Incarnation, Node: s.Replicas[at].Node, Registration: s.Replicas[at].Registration})
		}
	}
	return body, again
}

// Settlements builds the command that records settled voters. A leader says only once that its
// voters are settled, so the caller must queue the proposals in asked again if the command fails.
func Settlements(view *catalog.State, list []Proposal) (body *catalog.SettleVoters, asked []Proposal) {
	body = &catalog.SettleVoters{}
	for _, p := range list {
		x := catalog.Settlement{Stream: p.Stream, Epoch: p.epoch, Version: p.version}
		if s, ok := view.Incarnation(p.Stream); ok && p.Kind == protocol.ProposeSettled && !s.Settled && s.Settles(x) {
			body.Streams = append(body.Streams, x)
			asked = append(asked, p)
		}
	}
	return body, asked
}
