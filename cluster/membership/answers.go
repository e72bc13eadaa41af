package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// answers is the outcome of one round of questions to all known nodes.
type answers struct {
	records   map[protocol.NodeID]record
	members   []introduction   // those that can admit a node, by name; each has the address that answered
	own       []string         // the addresses at which this process has answered
	twin      error            // another process has this node's name
	strangers map[string]error // the members of other clusters, by address
	failures  map[string]error // all other errors, by address
	earlier   []answer         // those of releases up to 0.10; see floor_peers.go
	// books has the address book of each node that is part of a working quorum.
	books map[protocol.NodeID][]protocol.NodeID
}

// answer is one node's part in that.
type answer struct {
	from introduction // only Node is set if a link has carried the answer
	record
	book []protocol.NodeID
	// outsider means that an empty node has answered which is no known member. It counts towards no majority.
	outsider bool
	err      error
}

// askAround asks every linked node and every known address once. When enough returns true, the
// rest get answerTimeout, because one of them may know that this directory is an old copy (generation.go).
func (p *peers) askAround(ctx context.Context, enough func(map[protocol.NodeID]record) bool) answers {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	known := p.known()
	linked := p.Presence.Nodes(true)
	arrived := make(chan answer, len(known)+len(linked))
	for _, addr := range known {
		go func() { arrived <- p.hello(ctx, addr) }()
	}
	for _, node := range linked {
		go func() {
			s, err := p.status(ctx, node)
			arrived <- answer{from: introduction{Node: node}, err: err, record: record{
				Peer: s.You, entered: s.Entered, outdated: s.Outdated, generation: s.YourGeneration, address: p.Addresses.Address(node), roster: s.Roster,
			}}
		}()
	}
	all := answers{records: map[protocol.NodeID]record{}, strangers: map[string]error{}, failures: map[string]error{}, books: map[protocol.NodeID][]protocol.NodeID{}}
	var late <-chan time.Time
	for waiting := cap(arrived); waiting > 0 && all.twin == nil; waiting-- {
		select {
		case a := <-arrived:
			all.add(a, p.Node)
		case <-late:
			waiting = 0
		}
		if late == nil && enough(all.records) {
			late = time.After(answerTimeout)
		}
	}
	slices.SortFunc(all.members, byNode)
	return all
}

func (p *peers) hello(ctx context.Context, addr string) answer {
	r, err := p.oneShotRPC(ctx, addr, question{Ask: askHello})
	if err == nil && r.Me.Boot != p.boot {
		r.Me.Address = cmp.Or(r.Me.Address, addr)
		p.neighbours.met(r.Me)
	}
	r.Me.Address = addr
	outsider := r.Me.Cluster == "" && p.Addresses.Address(r.Me.Node) == ""
	return answer{from: r.Me, outsider: outsider, book: slices.Collect(maps.Keys(r.Members)), err: err, record: record{
		Peer: r.You, entered: r.Me.Member, outdated: r.Me.Outdated, generation: r.YourGeneration, address: addr, roster: r.Roster,
	}}
}

func (all *answers) add(a answer, self protocol.NodeID) {
	if a.isOfEarlierRelease() {
		all.earlier = append(all.earlier, a)
	}
	switch {
	case errors.Is(a.err, metaraft.ErrTwin):
		all.twin = a.err
	case errors.Is(a.err, metaraft.ErrOtherCluster) && (a.from.Member || a.from.Node == ""): // its certificate ends the call before any answer
		all.strangers[a.address] = a.err
	case a.err != nil:
		all.failures[a.address] = a.err
	case a.from.Node == self:
		all.own = append(all.own, a.address)
	case !a.outsider:
		all.records[a.from.Node] = a.record
		if a.from.Member {
			all.members = append(all.members, a.from)
		}
		if len(a.book) > 0 {
			all.books[a.from.Node] = a.book
		}
	}
}

func (all answers) explainFailures() (text string) {
	for _, addr := range slices.Sorted(maps.Keys(all.failures)) {
		text += fmt.Sprintf("; %s: %v", addr, all.failures[addr])
	}
	return text
}
