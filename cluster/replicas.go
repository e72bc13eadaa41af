package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// AddReplica adds a replica on a node. It returns once the catalog lists it. The replica votes when
// it has caught up (D2, D3).
func (c *Cluster) AddReplica(ctx context.Context, stream chunk.Incarnation, node protocol.NodeID) error {
	return c.withStream(stream, func(view *catalog.State, s *catalog.Stream) error {
		if err := cmp.Or(view.CanAdd(s, node, c.Up), c.checkRoom(node)); err != nil {
			return err
		}
		return c.raft.Do(ctx, &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: stream, Node: node}}})
	})
}

// RemoveReplica starts to remove the replica on a node, which need not be up. A leader hands over
// first.
func (c *Cluster) RemoveReplica(ctx context.Context, stream chunk.Incarnation, node protocol.NodeID) error {
	return c.withStream(stream, func(view *catalog.State, s *catalog.Stream) error {
		if err := view.CanRemove(s, node, c.Up); err != nil {
			return err
		}
		return c.raft.Do(ctx, &catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: stream, Node: node}}})
	})
}

// MoveReplica adds a replica on one node, and removes the one on another once the new one votes.
func (c *Cluster) MoveReplica(ctx context.Context, stream chunk.Incarnation, from, to protocol.NodeID) error {
	return c.withStream(stream, func(view *catalog.State, s *catalog.Stream) error {
		if err := cmp.Or(view.CanMove(s, from, to, c.Up), c.checkRoom(to)); err != nil {
			return err
		}
		return c.raft.Do(ctx, &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: stream, Node: to, Instead: from}}})
	})
}

// checkRoom refuses a copy that the coordinator would give up at once.
func (c *Cluster) checkRoom(node protocol.NodeID) error {
	if c.Disks()[node].HasRoom() {
		return nil
	}
	return fmt.Errorf("%w: the disk of node %q has too little room for another replica; free some space, or choose another node", catalog.ErrUnsafe, node)
}

// countsMax bounds one command of WantCopies, because raft holds several copies of an entry in memory.
const countsMax = 16_384

// WantCopies sets how many replicas streams should have. The coordinator then adds and removes
// replicas. A stream that was deleted meanwhile is no error.
func (c *Cluster) WantCopies(ctx context.Context, counts []catalog.Count) error {
	for part := range slices.Chunk(counts, countsMax) {
		if err := c.raft.Do(ctx, &catalog.WantCopies{Streams: part}); err != nil && !errors.Is(err, catalog.ErrStreamMissing) {
			return err
		}
	}
	return nil
}

func (c *Cluster) withStream(i chunk.Incarnation, do func(*catalog.State, *catalog.Stream) error) error {
	view := c.View()
	s, ok := view.Incarnation(i)
	if !ok {
		return fmt.Errorf("%w: incarnation %s", catalog.ErrStreamMissing, i)
	}
	return do(view, s)
}

// Balance lists the moves that spread leaders and replicas evenly over the nodes.
type Balance struct {
	Leaders  []catalog.Move
	Replicas []catalog.Move
	// Later counts the moves of replicas that must wait, because their nodes can't take more at once.
	Later int
}

// Balance plans moves of leaders, and with all also of replicas. Unless dry is set, it starts them.
// It does not wait for them, and the streams stay available. Nothing moves to a sick disk.
func (c *Cluster) Balance(ctx context.Context, all, dry bool) (Balance, error) {
	view := c.View()
	var b Balance
	states := c.Disks()
	mayLead := func(n protocol.NodeID) bool { return c.Up(n) && !states[n].Shunned() }
	mayReceive := func(n protocol.NodeID) bool { return mayLead(n) && states[n].HasRoom() }
	leaders := catalog.BalanceLeaders(view, mayLead)
	for _, t := range leaders {
		s, _ := view.Incarnation(t.Stream)
		b.Leaders = append(b.Leaders, catalog.Move{Stream: t.Stream, From: s.Leader.Node, To: t.To})
	}
	if all {
		var later []catalog.Move
		b.Replicas, later = view.Room(catalog.BalanceReplicas(view, mayReceive))
		b.Later = len(later)
	}
	if dry {
		return b, nil
	}
	if len(b.Replicas) > 0 {
		if _, err := c.Propose(ctx, view.MoveReplicas(b.Replicas)); err != nil { // a refused move is outdated, which is no error
			return b, err
		}
	}
	if len(leaders) > 0 {
		if _, err := c.Propose(ctx, &catalog.TransferLeaders{Transfers: leaders}); err != nil {
			return b, err
		}
	}
	return b, nil
}
