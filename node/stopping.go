package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/config"
)

// This file does what a node owes the cluster before it stops.
//
// It waits until the other nodes can do without it, and then drains itself. It serves
// clients during both steps. The node does this itself, because a hook of systemd or
// Kubernetes would need an administrator's password.
//
// The metadata tells this drain from an operator's (catalog.MarkNode.ForStop). So the next
// run ends it, even after a crash or on a new disk, and never ends an operator's drain.
//
// Read first: stopPreparer. The decisions are in stopping_decide.go.

const (
	quorumEvery = time.Second // each check asks all nodes
	drainEvery  = 50 * time.Millisecond
	resumeEvery = time.Second
	// markTimeout bounds one attempt to change this node's drain mark in the catalog. The majority may stop
	// at the same time as this node, and then no answer comes.
	markTimeout = 2 * time.Second
)

var errNoMajority = errors.New("the node is not part of a quorum")

// stopPreparer prepares the cluster for this node's stop, and undoes that after a restart.
type stopPreparer struct {
	cluster  *cluster.Cluster
	peers    *admin.Peers
	log      hclog.Logger
	stopping chan struct{} // closed by Prepare
}

// newStopPreparer returns a stopPreparer.
func newStopPreparer(c *cluster.Cluster, peers *admin.Peers, log hclog.Logger) *stopPreparer {
	return &stopPreparer{cluster: c, peers: peers, log: log, stopping: make(chan struct{})}
}

// Resume ends the drain of an earlier stop. It keeps watching until Prepare is called or ctx
// ends, because the earlier run's mark may be committed late.
func (p *stopPreparer) Resume(ctx context.Context) {
	for {
		if self, member := p.cluster.View().Node(p.cluster.Node()); member && self.Stopping && p.mark(ctx, false) == nil {
			p.log.Info("the node is back from its stop and may lead again")
		}
		select {
		case <-time.After(resumeEvery):
		case <-p.stopping:
			return
		case <-ctx.Done():
			return
		}
	}
}

// Prepare returns when the node should stop. A failed step is only logged, because the node
// must stop anyway. Call it at most once.
func (p *stopPreparer) Prepare(ctx context.Context, limits config.Stop) {
	close(p.stopping)
	if limits.QuorumTimeout > 0 {
		if err := p.await(ctx, limits.QuorumTimeout, quorumEvery, p.needed); err != nil {
			p.log.Warn("stopping although other nodes need this one", "error", err)
		}
	}
	if limits.DrainTimeout <= 0 || !p.situation().hasHeir() {
		return
	}
	if err := p.cluster.View().CheckCommand(catalog.Command{Body: p.markNode(true)}); err != nil {
		p.log.Info("stopping without a drain", "why", err)
	} else if err := p.await(ctx, limits.DrainTimeout, drainEvery, p.drain); err != nil {
		p.log.Warn("stopping before the drain is complete", "error", err)
	} else {
		p.log.Info("drained", "leaders_left", p.cluster.View().Load(p.cluster.Node()).Leaders)
	}
}

// await polls obstacle until it returns "". It gives up on a node that is cut off or removed,
// which is of no use to the others.
func (p *stopPreparer) await(ctx context.Context, timeout, every time.Duration, obstacle func(context.Context) string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for logged := ""; ; {
		if members := p.cluster.Members(); members.Removed() || members.NoMajority() != "" {
			return errNoMajority
		}
		why := obstacle(ctx)
		if why == "" {
			return nil
		}
		if why != logged {
			p.log.Info("the stop waits", "why", why, "timeout", timeout.String())
			logged = why
		}
		select {
		case <-time.After(every):
		case <-ctx.Done():
			return fmt.Errorf("%w: %s", context.Cause(ctx), why)
		}
	}
}

// needed makes the call behind `millrace check quorum`.
func (p *stopPreparer) needed(ctx context.Context) string {
	self := string(p.cluster.Node())
	target := "/api/v1/cluster/members/" + url.PathEscape(self) + "/stop"
	check, err := admin.Ask[admin.StopCheck](ctx, p.peers, self, &admin.PeerRequest{Method: http.MethodGet, Target: target})
	if err != nil {
		return err.Error()
	}
	return p.situation().needed(check)
}

// drain marks the node if that is still needed, and returns what is left to do.
func (p *stopPreparer) drain(ctx context.Context) string {
	s := p.situation()
	if self, member := s.view.Node(s.self); member && !self.Draining && s.hasHeir() {
		if err := p.mark(ctx, true); err != nil {
			return "the drain is not recorded yet: " + err.Error()
		}
	}
	return p.situation().leading()
}

func (p *stopPreparer) situation() stopSituation {
	self := p.cluster.Node()
	leader, known := p.cluster.Leader()
	return stopSituation{self: self, view: p.cluster.View(), up: p.cluster.Up, leadsMetadata: known && leader == self}
}

func (p *stopPreparer) markNode(draining bool) *catalog.MarkNode {
	return &catalog.MarkNode{ID: p.cluster.Node(), Draining: draining, ForStop: true}
}

func (p *stopPreparer) mark(ctx context.Context, draining bool) error {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	_, err := p.cluster.Propose(ctx, p.markNode(draining))
	return err
}
