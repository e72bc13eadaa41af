package node

import (
	"context"
	"sync/atomic"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/replication"
)

// vitals are what health answers read. The start sets them one by one, and no lock guards
// them: a start that hangs must not keep the answer from saying so.
type vitals struct {
	waiting  atomic.Pointer[string]           // what the start waits for; nil or "": nothing
	replicas atomic.Pointer[replication.Node] // nil before the disk is open
	cluster  atomic.Pointer[cluster.Cluster]  // nil before this node is a member
}

// wait notes what the start waits for.
func (v *vitals) wait(what string) { v.waiting.Store(&what) }

// answerHealth opens the HTTP ports for health checks before anything that can
// take time.
func (n *Node) answerHealth(context.Context) error {
	n.vitals.wait("it opens its data directory")
	n.operators, n.management = admin.NewFront(n.Health), admin.NewFront(n.Health)
	n.serveHTTP(n.operators, n.limits.http.Listen(n.listeners.http))
	n.serveHTTP(n.operators, n.certificates.over(n.limits.http.Listen(n.listeners.httpTLS)))
	n.serveHTTP(n.management, n.limits.http.Listen(n.listeners.management))
	return nil
}

// Health is what this node knows of itself now. Orchestrators end a node that
// does not answer in time, so nothing here may wait for the disk, for the
// metadata or for another node.
func (n *Node) Health() admin.Health {
	h := admin.Health{Node: n.config.NodeName, Version: n.version}
	if err := n.Err(); err != nil {
		h.Failure = err.Error()
	}
	if what := n.vitals.waiting.Load(); what != nil && *what != "" {
		h.Waiting = *what
	}
	if c := n.vitals.cluster.Load(); c != nil {
		h.Removed, h.NoMajority = c.Removed(), c.NoMajority()
	}
	if r := n.vitals.replicas.Load(); r != nil {
		if disk, watched := r.Disk(); watched {
			h.DiskLevel = disk.Level.String()
		}
		if err := r.DiskFailure(); err != nil {
			h.DiskFailure = err.Error()
		}
	}
	h.Memory, h.MemoryUsed, h.MemoryLimit = n.memory.trouble(), n.memory.used.Load(), n.memory.limit
	if clients := n.limits.clients; clients != nil {
		h.ConnectionsHold, h.ConnectionsClosed = clients.Held(), clients.Cuts()
	}
	h.Clock, h.ClockAheadMS = n.clocks.trouble(), n.clocks.Ahead().Milliseconds()
	h.StoppedReplicas, h.Stopped = n.stopped.List()
	return h
}
