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
// A founder gives up when it meets a founder with a lower name. Its supporters learn that
// the next time that they ask it, and are free again.

var noPledge identity.Pledge

// support returns a pledge to the node.
func (x introduction) support() identity.Pledge {
	return identity.Pledge{Founder: x.Node, Disk: x.Disk}
}

func (x introduction) isFounder() bool { return x.Pledge != noPledge && x.Pledge.Founder == x.Node }

// found takes one step towards a new cluster. It returns true once this node has founded it.
func (s *search) found(ctx context.Context) (bool, error) {
	if s.Streams > 0 {
		s.obstacle = identity.StrayStreams(s.Dir, s.Streams).Error()
		return false, nil
	}
	me := s.peers.introduce()
	others := slices.DeleteFunc(s.peers.neighbours.present(), func(x introduction) bool { return x.Cluster != "" || x.Node == me.Node })
	switch {
	case me.Pledge == noPledge:
		return false, s.volunteer(me, others)
	case !me.isFounder():
		return false, s.checkFounder(me, others)
	}
	for _, x := range others {
		if x.Node < me.Node && x.isFounder() {
			s.obstacle = fmt.Sprintf("leaving the founding to %s", x.Node)
			return false, s.withdrawPledge()
		}
	}
	return s.collectPledges(ctx, me, others)
}

func (s *search) withdrawPledge() error {
	return s.Identity.Change(func(id *identity.Identity) { id.Pledge = noPledge })
}

// precedes tells whether x is to found the cluster rather than y. The founder creates the first
// user, so a node that would create guest comes last.
func (x introduction) precedes(y introduction) bool {
	if x.Administrator != y.Administrator {
		return x.Administrator
	}
	return x.Node < y.Node
}

// volunteer makes this node the founder if it sees enough others, none of them is a founder,
// and it precedes them all.
func (s *search) volunteer(me introduction, others []introduction) error {
	s.obstacle = fmt.Sprintf("%d of %d expected nodes are here (%s)", len(others)+1, me.Expect, names(me, others))
	if len(others)+1 < me.Expect {
		return nil
	}
	for _, x := range others {
		if x.precedes(me) || x.isFounder() {
			s.obstacle = fmt.Sprintf("waiting for %s to found the cluster", x.Node)
			return nil
		}
	}
	// Another founder may have got this node's pledge since me was read.
	return s.Identity.Change(func(id *identity.Identity) { id.Pledge = cmp.Or(id.Pledge, me.support()) })
}

// checkFounder takes this node's pledge back if its founder has given up.
func (s *search) checkFounder(me introduction, others []introduction) error {
	s.obstacle = fmt.Sprintf("waiting for %s to found the cluster; if that node is lost for good, empty this one's data directory", me.Pledge.Founder)
	for _, x := range others {
		if me.Pledge == x.support() && !x.isFounder() {
			return s.withdrawPledge()
		}
	}
	return nil
}

// collectPledges asks the others for their pledges, and founds the cluster if it gets enough.
func (s *search) collectPledges(ctx context.Context, me introduction, others []introduction) (bool, error) {
	var pledged []introduction
	for _, x := range others {
		if r, err := s.peers.oneShotRPC(ctx, x.Address, question{Ask: askPledge}); err == nil && r.Pledged {
			pledged = append(pledged, x)
		}
	}
	if len(pledged)+1 < me.Expect {
		s.obstacle = fmt.Sprintf("%d of %d expected nodes agree to a founding by this one (%s)", len(pledged)+1, me.Expect, names(me, pledged))
		return false, nil
	}
	cluster, err := s.Network.Certified()
	if err != nil {
		return false, err
	}
	cluster = cmp.Or(cluster, identity.NewID())
	err = s.Identity.Change(func(id *identity.Identity) {
		id.Cluster = cluster
		id.Founding = true
		id.Joining = false
		id.Pledge = noPledge
		id.Together = true
	})
	if err != nil {
		return false, err
	}
	s.Log.Info("founding a cluster", "cluster", cluster, "with", names(me, pledged))
	s.Network.Belong(cluster)
	return true, nil
}

// givePledge pledges this node to a founder, unless it is pledged to another one.
func (l *Local) givePledge(to introduction) (bool, error) {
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
