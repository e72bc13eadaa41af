package membership

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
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

const (
	// searchPause is the time between two rounds of one-shot RPCs, the requests that a node may
	// send without being a member.
	searchPause = 100 * time.Millisecond
	// reportEvery is how often a waiting node logs what it waits for.
	reportEvery = 5 * time.Second
)

// FindCluster waits until the node has a cluster: the one it is a member of, one that admits
// it, or one that it founds.
func (l *Local) FindCluster(ctx context.Context) error {
	if id := l.Identity.Get(); l.Network != nil && id.Founding && l.Joins.Alone() {
		if err := l.joinIfMissed(ctx); err != nil {
			return err
		}
	}
	switch id := l.Identity.Get(); {
	case l.Network == nil && (id.Joining || id.Together):
		return fmt.Errorf("%w: node %q is one of several and has no way to talk to them; give it cluster.secret_file or node.tls.cert",
			identity.ErrMismatch, id.Node)
	case l.Network == nil:
		return nil
	case id.Cluster != "" && !id.Joining:
		l.Network.Belong(id.Cluster)
		if v, err := l.comeBack(ctx); v != replaced {
			return err
		}
		if err := l.StartOver(); err != nil {
			return err
		}
	}
	if err := l.dropStale(); err != nil {
		return err
	}
	return (&search{Config: l.Config, peers: l.peers, self: l.self()}).run(ctx)
}

// search looks for a cluster to join, or for nodes to found one with.
type search struct {
	*Config
	peers    *peers
	self     *catalog.PutNode
	failures map[string]error // of the last round's one-shot RPCs, by address
	obstacle string           // why there is no cluster yet
}

func (s *search) run(ctx context.Context) error {
	for why, reported := "", time.Now(); ; {
		if done, err := s.round(ctx); done || err != nil {
			return err
		}
		if why == "" || ctx.Err() == nil { // a round that ctx has interrupted would hide the real reason
			why = s.reason()
		}
		s.Waiting(why)
		if time.Since(reported) >= reportEvery {
			reported = time.Now()
			s.Log.Warn("no cluster yet", "why", why)
		}
		if !next(ctx, time.After(searchPause)) {
			return fmt.Errorf("%w: no cluster yet: %s: %w", metaraft.ErrUnavailable, why, ctx.Err())
		}
	}
}

// reason explains why the last round has found no cluster.
func (s *search) reason() string {
	why := s.obstacle
	for _, addr := range slices.Sorted(maps.Keys(s.failures)) {
		why += fmt.Sprintf("; %s: %v", addr, s.failures[addr])
	}
	return why
}

// round sends a one-shot RPC to every address, and takes the step that the responses allow.
func (s *search) round(ctx context.Context) (done bool, err error) {
	members, err := s.findMembers(ctx)
	if err != nil {
		return false, err
	}
	for _, m := range members {
		if err = s.joinAt(ctx, m.Address); err == nil || isPermanent(err) {
			return err == nil, err
		}
	}
	switch {
	case len(members) > 0:
		s.obstacle = fmt.Sprintf("%s does not take this node in yet: %v", members[0].Address, err)
	case s.Joins.Expect <= 1 || s.Identity.Get().Cluster != "":
		s.obstacle = "no member of a cluster answers"
	default:
		return s.found(ctx)
	}
	return false, nil
}

// findMembers asks all addresses and returns the responders that are members of a
// cluster. The error is a permanent refusal from any responder.
func (s *search) findMembers(ctx context.Context) (members []introduction, refused error) {
	var oneShots sync.WaitGroup
	var mu sync.Mutex // guards the results and s.failures
	s.failures = map[string]error{}
	for _, addr := range s.peers.known() {
		oneShots.Go(func() {
			r, err := s.peers.oneShotRPC(ctx, addr, question{Ask: askHello})
			mu.Lock()
			defer mu.Unlock()
			switch {
			case isPermanent(err):
				refused = err
			case err != nil:
				s.failures[addr] = err
			case r.Me.Boot != s.peers.boot:
				r.Me.Address = cmp.Or(r.Me.Address, addr)
				s.peers.neighbours.met(r.Me)
				if r.Me.Member {
					r.Me.Address = addr
					members = append(members, r.Me)
				}
			}
		})
	}
	oneShots.Wait()
	slices.SortFunc(members, byNode)
	return members, refused
}

// joinAt asks the member at an address to have this node admitted.
func (s *search) joinAt(ctx context.Context, addr string) error {
	r, err := s.peers.oneShotRPC(ctx, addr, question{Ask: askJoin, Join: s.self})
	if err != nil {
		return err
	}
	if id := s.Identity.Get(); id.Cluster != "" && r.Me.Cluster != id.Cluster {
		return fmt.Errorf("%w: node %q is to join cluster %s, at %s is cluster %s", metaraft.ErrOtherCluster, id.Node, id.Cluster, addr, r.Me.Cluster)
	}
	for node, p := range r.Members {
		s.Addresses.Put(node, p)
	}
	if err := s.Addresses.Save(s.Raft.CheckDir); err != nil {
		return err
	}
	err = s.Identity.Change(func(id *identity.Identity) {
		id.Cluster = r.Me.Cluster
		id.Pledge = noPledge
		id.Together = true
	})
	if err != nil {
		return err
	}
	s.Log.Info("taken into a cluster", "cluster", r.Me.Cluster, "by", r.Me.Node)
	s.Network.Belong(r.Me.Cluster)
	return nil
}
