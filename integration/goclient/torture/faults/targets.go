//go:build linux

package faults

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/millrace/millrace/integration/harness"
)

// A target chooses the nodes of a fault.
type target func(*fault) []*harness.Node

func leader(f *fault) []*harness.Node      { return f.choose(1, f.leader) }
func metaLeader(f *fault) []*harness.Node  { return f.choose(1, f.metaLeader) }
func bothLeaders(f *fault) []*harness.Node { return f.choose(2, f.leader, f.metaLeader) }
func follower(f *fault) []*harness.Node    { return f.choose(1, f.Cluster.Others(f.leader)...) }
func anyone(f *fault) []*harness.Node      { return f.choose(1) }
func minority(f *fault) []*harness.Node    { return f.choose(f.plan.Nodes / 2) }
func everyone(f *fault) []*harness.Node    { return f.choose(len(f.Cluster.Nodes)) }

// leaderOfBoth makes the leader of the round's stream lead the metadata too. The publishers then
// need an election, and that needs the metadata.
func leaderOfBoth(f *fault) []*harness.Node {
	f.await("a node that leads "+f.stream+" and the metadata", func() error {
		f.settle()
		if f.leader == f.metaLeader {
			return nil
		}
		err := f.call(http.MethodPost, "/cluster/transfer?to="+f.leader.Name, nil, nil)
		return errors.Join(fmt.Errorf("%s leads the metadata", f.metaLeader.Name), err)
	})
	return metaLeader(f)
}

// choose returns members at random, the preferred ones first. It avoids those that the round's
// first fault has hit.
func (f *fault) choose(count int, preferred ...*harness.Node) []*harness.Node {
	rank := func(n *harness.Node) (rank int) {
		if slices.Contains(f.victims, n) {
			rank += 2
		}
		if !slices.Contains(preferred, n) {
			rank++
		}
		return rank
	}
	nodes := slices.Clone(f.Cluster.Nodes)
	f.random.Shuffle(len(nodes), func(i, k int) { nodes[i], nodes[k] = nodes[k], nodes[i] })
	slices.SortStableFunc(nodes, func(a, b *harness.Node) int { return rank(a) - rank(b) })
	return nodes[:count]
}
