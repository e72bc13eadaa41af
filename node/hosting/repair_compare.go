package hosting

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Comparer compares the digests of this node's followers with those of their leaders. The zero value is
// ready to Run.
type Comparer struct {
	config              RepairConfig
	compared, differing atomic.Uint64
	logged              map[difference]bool // only Run's goroutine uses it
}

type difference struct {
	stream chunk.Incarnation
	node   protocol.NodeID
	lsn    chunk.LSN
}

const (
	compareEvery   = 10 * time.Minute
	compareTimeout = 10 * time.Second // for one stream
)

// Run compares all replicas at intervals until ctx ends.
func (c *Comparer) Run(ctx context.Context, config RepairConfig) {
	c.config = config
	c.logged = map[difference]bool{}
	tick := time.NewTicker(compareEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			c.compareAll(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// Counts returns how many segment boundaries were compared, and how many of them differed.
func (c *Comparer) Counts() (compared, differing uint64) {
	return c.compared.Load(), c.differing.Load()
}

func (c *Comparer) compareAll(ctx context.Context) {
	view := c.config.View()
	maps.DeleteFunc(c.logged, func(d difference, _ bool) bool {
		_, exists := view.Incarnation(d.stream)
		return !exists
	})
	c.config.Replicas.EachReplica(func(r *replication.Replica) {
		s, ok := c.config.View().Incarnation(r.Incarnation())
		if !ok || s.Leader.Node == "" || s.Leader.Node == c.config.Node || ctx.Err() != nil {
			return
		}
		if err := c.compare(ctx, s, r); err != nil {
			c.config.Log.Debug("compare with the leader's replica", "stream", s.Name, "error", err)
		}
	})
}

// compare compares one replica with its leader's, wherever both begin a segment.
func (c *Comparer) compare(ctx context.Context, s *catalog.Stream, r *replication.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	answer, err := c.config.Ask(ctx, s.Leader.Node, methodBoundaries, binary.BigEndian.AppendUint64(nil, uint64(s.Incarnation)))
	if err != nil {
		return err
	}
	theirs, err := decodeBoundaries(answer)
	if err != nil {
		return fmt.Errorf("answer of node %s: %w", s.Leader.Node, err)
	}
	compared, differ := compareBoundaries(r.Boundaries(), theirs)
	c.compared.Add(uint64(compared))
	for _, b := range differ {
		c.report(s, b)
	}
	return nil
}

// report counts and logs a difference once.
func (c *Comparer) report(s *catalog.Stream, b replication.Boundary) {
	d := difference{s.Incarnation, s.Leader.Node, b.LSN}
	known := c.logged[d]
	c.logged[d] = true
	if known {
		return
	}
	c.differing.Add(1)
	c.config.Log.Error("this replica and its leader's hold other messages", "stream", s.Name, "vhost", s.VHost, "leader", s.Leader.Node,
		"before chunk", uint64(b.LSN), "offset", uint64(b.Offset), "try", shell.Millrace("segment verify", s.Name).In(s.VHost).String()+" on both nodes")
}

// compareBoundaries counts the boundaries that both logs have, and returns those
// of the first that differ.
func compareBoundaries(ours, theirs []replication.Boundary) (compared int, differ []replication.Boundary) {
	for _, b := range ours {
		for len(theirs) > 0 && theirs[0].LSN < b.LSN {
			theirs = theirs[1:]
		}
		if len(theirs) == 0 {
			break
		}
		if theirs[0].LSN == b.LSN {
			compared++
			if theirs[0] != b {
				differ = append(differ, b)
			}
		}
	}
	return compared, differ
}
