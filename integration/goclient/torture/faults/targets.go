//go:build linux

package faults

import (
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
