package hosting

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
)

// This file keeps the files of deleted streams for a while.
//
// The catalog lists those streams (catalog.Deleted), and the Host closes and removes
// their replicas. A Keeper decides when they go:
//
//   - Time. Every node counts the time down by its monotonic clock, and the metadata's leader
//     records the result. No wall clock is read, so a wrong one can't expire a stream.
//   - Space. A node that is low on disk space removes its own copies, oldest first, and tells the
//     metadata afterwards. That works on a full disk and without a majority.
//
// A node that acts without the metadata may not know of an undelete. So an undelete first
// has a majority of the replicas hold their copies. A node releases a hold only after its
// copy of the catalog has caught up with the outcome.

const (
	// HoldFor is the least time that a hold lasts. An undelete must be proposed well within it.
	HoldFor = 20 * time.Second
	// roundTimeout bounds the calls to the metadata in one round. The next round repeats them.
	roundTimeout = 5 * time.Second
	// A node without disk limits keeps unwatchedBytes free, or a tenth of a smaller disk.
	unwatchedBytes = 2 << 30
)

// UnwatchedLow returns the free bytes below which a node without disk limits gives up deleted streams.
func UnwatchedLow(total uint64) uint64 { return min(unwatchedBytes, total/10) }

// KeeperConfig holds the parts that a Keeper works on.
type KeeperConfig struct {
	Cluster *cluster.Cluster
	Store   *segstore.Store
	Host    *Host
	// DiskWatched means that the caller watches the disk and calls Reclaim.
	DiskWatched bool
	Log         hclog.Logger
}

// Keeper expires deleted streams and gives their space back. It is safe for concurrent use.
type Keeper struct {
	c       KeeperConfig
	started time.Time
	filled  map[catalog.Deletion]bool // whether each copy has messages; only Run uses it

	mu         sync.Mutex // guards all below
	countdown  countdown
	held       map[catalog.Deletion]time.Time // until when
	discarding catalog.Deletion
}

// NewKeeper returns a Keeper. This node's copy of the catalog must have caught up with the
// metadata's leader.
func NewKeeper(c KeeperConfig) *Keeper {
	return &Keeper{c: c, started: time.Now(), held: map[catalog.Deletion]time.Time{}}
}

// Run works until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			k.round(ctx)
		}
	}
}

func (k *Keeper) round(ctx context.Context) {
	list := k.c.Cluster.View().DeletedStreams()
	if !k.c.DiskWatched && len(list) > 0 {
		if total, err := k.c.Store.Capacity(); err == nil {
			k.Reclaim(UnwatchedLow(total))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if err := errors.Join(k.expire(ctx, list), k.reportLost(ctx, list), k.examine(ctx, list), k.releaseHolds(ctx)); err != nil {
		k.c.Log.Debug("the list of deleted streams could not be updated", "error", err)
	}
}

// Left returns how much longer a deleted stream is kept.
func (k *Keeper) Left(d *catalog.Deleted) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.countdown.left(d, time.Since(k.started))
}

func (k *Keeper) expire(ctx context.Context, list []*catalog.Deleted) error {
	k.mu.Lock()
	due := k.countdown.advance(list, time.Since(k.started))
	k.mu.Unlock()
	if len(due) == 0 || !k.c.Cluster.RaftStatus().Leads {
		return nil
	}
	_, err := k.c.Cluster.Propose(ctx, &catalog.ExpireDeleted{Streams: due})
	return err
}

// reportLost tells the metadata about the copies that the node's journal lists but the disk lacks.
// It compares the two on each call, so a copy is reported even if the node crashed right after
// removing it.
func (k *Keeper) reportLost(ctx context.Context, list []*catalog.Deleted) error {
	report := &catalog.LoseCopies{Node: k.c.Cluster.Node()}
	for _, d := range list {
		i := d.Stream.Incarnation
		_, remembered := k.c.Store.Journal().State(i)
		if remembered && !k.c.Store.Has(i) && !k.c.Store.Waits(i) && slices.Contains(d.Counting(), report.Node) {
			report.Streams = append(report.Streams, d.Deletion())
		}
	}
	if len(report.Streams) == 0 {
		return nil
	}
	_, err := k.c.Cluster.Propose(ctx, report)
	return err
}

func (k *Keeper) releaseHolds(ctx context.Context) error {
	over := time.Now().After
	k.mu.Lock()
	due := slices.ContainsFunc(slices.Collect(maps.Values(k.held)), over)
	k.mu.Unlock()
	if !due {
		return nil
	}
	if err := k.c.Cluster.Current(ctx); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.held, func(_ catalog.Deletion, until time.Time) bool { return over(until) })
	return nil
}

// KeptCopy describes this node's files of a deleted stream.
type KeptCopy struct {
	Stream chunk.Incarnation `json:"stream"`
	Bytes  uint64            `json:"bytes"`
	// NonVoting means that the replica can't vote. The catalog may not know that. "aside" is the name in JSON.
	NonVoting bool `json:"aside,omitempty"`
}

// Copies returns the copies that this node has of the given streams. With hold, Reclaim
// spares them for HoldFor.
func (k *Keeper) Copies(streams []catalog.Deletion, hold bool) (copies []KeptCopy) {
	for _, d := range streams {
		k.mu.Lock()
		going := k.discarding == d
		if hold && !going {
			k.held[d] = time.Now().Add(HoldFor)
		}
		k.mu.Unlock()
		if bytes, err := k.c.Store.FolderBytes(d.Stream); err == nil && bytes > 0 && !going {
			state, _ := k.c.Store.Journal().State(d.Stream)
			copies = append(copies, KeptCopy{d.Stream, bytes, state.NonVoting != journal.Voting})
		}
	}
	return copies
}

// Reclaim removes this node's copies, oldest first, until the disk has the wanted free bytes
// or no copy is left. One goroutine calls it at a time.
func (k *Keeper) Reclaim(wanted uint64) {
	for _, d := range k.c.Cluster.View().DeletedStreams() {
		if !k.c.Store.Has(d.Stream.Incarnation) {
			continue
		}
		if free, err := k.c.Store.FreeSpace(); err != nil || free >= wanted {
			return
		}
		log := k.c.Log.With("stream", d.Stream.Name, "vhost", d.Stream.VHost)
		switch err := k.discard(d.Deletion()); {
		case err == nil:
			log.Warn("the disk is low on space: this node has removed its copy of a deleted stream")
		case !errors.Is(err, ErrUndeleted):
			log.Warn("the copy of a deleted stream could not be removed", "error", err)
		}
	}
}

func (k *Keeper) discard(d catalog.Deletion) error {
	k.mu.Lock()
	if _, held := k.held[d]; held {
		k.mu.Unlock()
		return ErrUndeleted
	}
	k.discarding = d
	k.mu.Unlock()
	err := k.c.Host.Discard(d)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.discarding = catalog.Deletion{}
	return err
}

// Erase is Host.Erase.
func (k *Keeper) Erase(ctx context.Context, streams []chunk.Incarnation) error {
	return k.c.Host.Erase(ctx, streams)
}
