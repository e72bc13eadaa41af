package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
)

// Several empty nodes must not form several clusters, even if they start at the same moment,
// are partitioned or crash. So one node founds the cluster, and only when it has a pledge from
// the expected number of nodes. A pledge is durable, and a node gives it to one founder only.
// The other nodes then join as usual.
//
//	waiting ── sees enough, comes first ──► pledged to itself ── enough pledges ──► founds
//	   └────── asked by a founder ────────► pledged to it ─────── it is a member ──► joins
//
// A node that has heard of a cluster neither founds one nor pledges, even if that cluster has no quorum or
// has fallen silent. An address that never answers can't block the founding, so see split.go too.
//
// A founder gives up when it meets a founder with a lower name. Its supporters learn that
// the next time that they ask it, and are free again.

var noPledge identity.Pledge

// support returns a pledge to the node.
func (x introduction) support() identity.Pledge {
	return identity.Pledge{Founder: x.Node, Disk: x.Disk}
}

func (x introduction) isFounder() bool { return x.Pledge != noPledge && x.Pledge.Founder == x.Node }

func (l *Local) withdrawPledge() error {
	return l.Identity.Change(func(id *identity.Identity) { id.Pledge = noPledge })
}

// precedes tells whether x is to found the cluster rather than y. The founder creates the first
// user, so a node that would create guest comes last.
func (x introduction) precedes(y introduction) bool {
	if x.Administrator != y.Administrator {
		return x.Administrator
	}
	return x.Node < y.Node
}

// volunteer makes this node the founder, unless another one has got its pledge since the decision.
func (l *Local) volunteer() error {
	return l.Identity.Change(func(id *identity.Identity) {
		id.Pledge = cmp.Or(id.Pledge, identity.Pledge{Founder: id.Node, Disk: id.Disk})
	})
}

// found asks the others for their pledges, and founds the cluster if it gets enough.
func (l *Local) found(ctx context.Context, d *decision) (bool, error) {
	me := l.peers.introduce()
	var pledged []introduction
	for _, x := range d.nodes {
		r, err := l.peers.oneShotRPC(ctx, x.Address, question{Ask: askPledge})
		if err == nil && r.Pledged && r.Me.Node == x.Node { // a stale name may lead to a node that is counted already
			pledged = append(pledged, x)
		} else if err == nil && r.Me.Cluster != "" {
			l.peers.neighbours.met(r.Me)
		}
	}
	d.why = fmt.Sprintf("%d of %d expected nodes agree to a founding by this one (%s)", len(pledged)+1, me.Expect, names(me, pledged))
	if len(pledged)+1 < me.Expect || len(l.peers.neighbours.inClusters()) > 0 {
		return false, nil
	}
	cluster, err := l.Network.Certified()
	if err != nil {
		return false, err
	}
	cluster = cmp.Or(cluster, identity.NewID())
	err = l.Identity.Change(func(id *identity.Identity) {
		id.Cluster = cluster
		id.Founding = true
		id.Joining = false
		id.Pledge = noPledge
		id.Together = true
	})
	if err != nil {
		return false, err
	}
	l.Log.Info("founding a cluster", "cluster", cluster, "with", names(me, pledged))
	l.Network.Belong(cluster)
	return true, nil
}

// givePledge pledges this node to a founder, unless it is pledged to another one or has heard of a cluster.
func (l *Local) givePledge(to introduction) (bool, error) {
	if len(l.peers.neighbours.inClusters()) > 0 {
		return false, nil
	}
	given := false
	err := l.Identity.Change(func(id *identity.Identity) {
		if id.Joining && id.Cluster == "" && l.Streams == 0 {
			id.Pledge = cmp.Or(id.Pledge, to.support())
			given = id.Pledge == to.support()
		}
	})
	return given && err == nil, err
}

func names(me introduction, others []introduction) string {
	list := []string{string(me.Node)}
	for _, x := range others {
		list = append(list, string(x.Node))
	}
	return strings.Join(list, ", ")
}

// defaultVHost exists from the start.
const defaultVHost = "/"

// initCatalog creates the first virtual host and users of a new cluster. It can be repeated
// after a crash: the catalog refuses what already exists.
func (l *Local) initCatalog(ctx context.Context) error {
	if err := l.Raft.AwaitLeading(ctx); err != nil {
		return err
	}
	if err := l.members.raiseVersion(ctx); err != nil {
		return err
	}
	vhosts := slices.Compact([]string{defaultVHost, cmp.Or(l.VHost, defaultVHost)})
	var bodies []catalog.Body
	for _, vhost := range vhosts {
		bodies = append(bodies, &catalog.CreateVHost{Name: vhost})
	}
	for _, u := range l.Users {
		bodies = append(bodies, &catalog.PutUser{Name: u.Name, Hash: u.Hash, Tags: u.Tags, New: true})
		for _, vhost := range vhosts {
			bodies = append(bodies, &catalog.SetPermission{VHost: vhost, User: u.Name, Configure: ".*", Write: ".*", Read: ".*"})
		}
	}
	results, err := l.Raft.ProposeAll(ctx, append(bodies, l.self()))
	for i, r := range results {
		if err := r.Err(); err != nil && !errors.Is(err, catalog.ErrVHostExists) && !errors.Is(err, catalog.ErrUserExists) {
			return fmt.Errorf("found cluster: command %d of %d: %w", i+1, len(results), err)
		}
	}
	return err
}
