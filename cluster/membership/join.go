package membership

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
)

// Joins tells a node without data how to find its cluster.
type Joins struct {
	// Addresses are where other nodes of the cluster listen, or will listen.
	Addresses []string
	// Expect is the number of nodes that found the cluster together.
	Expect int
}

// Alone tells whether the node founds a cluster by itself.
func (j Joins) Alone() bool { return len(j.Addresses) == 0 && j.Expect <= 1 }

// join asks one member after the other, and returns true once this node is admitted.
func (l *Local) join(ctx context.Context, d *decision) (bool, error) {
	for _, m := range d.nodes {
		hint := ""
		if m.Leader == "" { // the call may take its whole timeout, and then tells nothing
			hint = fmt.Sprintf("; %s names no leader of the metadata, so check whether its cluster has lost quorum", m.Node)
			l.Waiting(fmt.Sprintf("it waits for %s to take it in%s", m.Address, hint))
		}
		err := l.joinAt(ctx, m.Address)
		if err == nil || isPermanent(err) {
			return err == nil, err
		}
		d.why = fmt.Sprintf("%s does not take this node in yet: %v%s", m.Address, err, hint)
	}
	return false, nil
}

// joinAt asks the member at an address to have this node admitted.
func (l *Local) joinAt(ctx context.Context, addr string) error {
	r, err := l.peers.oneShotRPC(ctx, addr, question{Ask: askJoin, Join: l.self()})
	if err != nil {
		return err
	}
	if id := l.Identity.Get(); id.Cluster != "" && r.Me.Cluster != id.Cluster {
		return fmt.Errorf("%w: node %q is to join cluster %s, at %s is cluster %s", metaraft.ErrOtherCluster, id.Node, id.Cluster, addr, r.Me.Cluster)
	}
	for node, p := range r.Members {
		l.Addresses.Put(node, p)
	}
	if err := l.Addresses.Save(l.Raft.CheckDir); err != nil {
		return err
	}
	err = l.Identity.Change(func(id *identity.Identity) {
		id.Cluster = r.Me.Cluster
		id.Pledge = noPledge
		id.Together = true
	})
	if err != nil {
		return err
	}
	l.Log.Info("taken into a cluster", "cluster", r.Me.Cluster, "by", r.Me.Node)
	l.Network.Belong(r.Me.Cluster)
	return nil
}

// followCaller turns a founder into a node that joins the cluster which has called it as a member.
func (l *Local) followCaller(caller introduction) error {
	l.Log.Warn("a cluster misses this node, so it joins that one instead of founding another", "cluster", caller.Cluster, "address", caller.Address)
	l.peers.neighbours.met(caller)
	l.Network.Belong("")
	return l.Identity.Change(func(id *identity.Identity) {
		id.StartOver()
		id.Founding = false
		id.Cluster = caller.Cluster
	})
}
