package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/replication/protocol"
)

// late is the metadata as replicas reach it: they run, and may have something
// to say, before the cluster is open. tell never blocks.
type late struct {
	mu      sync.Mutex // guards all below
	cluster *cluster.Cluster
	waiting []func(*cluster.Cluster)
}

func (l *late) tell(what func(*cluster.Cluster)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cluster == nil {
		l.waiting = append(l.waiting, what)
		return
	}
	what(l.cluster)
}

// opened is the metadata, nil before it is open.
func (l *late) opened() *cluster.Cluster {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cluster
}

func (l *late) open(c *cluster.Cluster) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cluster = c
	for _, what := range l.waiting {
		what(c)
	}
	l.waiting = nil
}

// directory is the metadata as clients' sessions see it.
type directory struct{ *cluster.Cluster }

func (d directory) CreateStream(ctx context.Context, q broker.CreateStream) error {
	return changed(d.Cluster.CreateStream(ctx, cluster.CreateStream{VHost: q.VHost, Name: q.Name, Arguments: q.Arguments, Creator: q.Creator}))
}

func (d directory) DeleteStream(ctx context.Context, vhost, name string) error {
	return changed(d.Cluster.DeleteStream(ctx, vhost, name))
}

func (d directory) CreateSuperStream(ctx context.Context, q broker.CreateSuperStream) error {
	return changed(d.Cluster.CreateSuperStream(ctx, cluster.NewSuperStream{
		VHost: q.VHost, Name: q.Name, Partitions: q.Partitions, Arguments: q.Arguments, Creator: q.Creator,
	}))
}

func (d directory) DeleteSuperStream(ctx context.Context, vhost, name string) error {
	return changed(d.Cluster.DeleteSuperStream(ctx, vhost, name))
}

func (d directory) Up(node string) bool { return d.Cluster.Up(protocol.NodeID(node)) }

// changed names for sessions what passes: no majority, no leader yet, a node that
// stops.
func changed(err error) error {
	for _, passing := range []error{cluster.ErrUnavailable, cluster.ErrNoLeader, cluster.ErrStopped} {
		if errors.Is(err, passing) {
			return fmt.Errorf("%w: %w", broker.ErrMetadata, err)
		}
	}
	return err
}

// Status is the process at a glance; admin adds what it can count itself.
func (n *Node) Status() admin.Status {
	return admin.Status{
		Node: n.config.NodeName, Version: n.version, Started: n.started.UTC(), DataDir: n.config.DataDir,
		Disk: n.diskStatus(), Addresses: n.addresses, Scrub: n.scrubStatus(), Certificates: n.certificateStatus(),
		DamagedSegments: n.store.Stats().Damaged,
	}
}

func (n *Node) scrubStatus() admin.Scrub {
	st := n.scrubber.Stats()
	compared, differing := n.comparer.Counts()
	return admin.Scrub{
		Rounds: st.Rounds, RoundBegan: st.RoundBegan.UTC(), RoundBytes: st.RoundBytes, RoundDone: st.RoundDone,
		Bytes: st.Bytes, Damaged: st.Damaged, Unread: st.Unread,
		Compared: compared, Differing: differing,
	}
}
