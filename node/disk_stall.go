package node

import (
	"context"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/vfs"
)

// A disk that hangs blocks whatever touches it: the replicas' event loops, fences, raft's main loop. So a node can't
// hand anything over then. It withdraws instead: it closes its clients' connections and cuts its
// links, and the other nodes do what they do for a dead one. Gossip continues. It tells the others
// why, and tells this node when they need it back.

// stallWatch judges the disk and withdraws the node. Its loop never waits for the disk, a turn or
// the metadata; only the goroutines of the probe and the log do.
type stallWatch struct {
	times      *vfs.Watch
	stallAfter time.Duration
	cluster    *cluster.Cluster
	withdraw   func(bool)
	log        hclog.Logger
	state      *atomic.Uint32      // the disks.State, for health reports
	unlogged   chan [2]disks.State // changes; the log may be on the disk that hangs
}

// unloggedMax bounds the changes that wait for the log. One stall makes about five.
const unloggedMax = 64

// probeName is the file that shows whether an idle disk answers.
const probeName = "PROBE"

// watchStalls starts the stallWatch, unless disk.stall_after is 0.
func (n *Node) watchStalls() {
	if n.config.DiskStallAfter == 0 {
		return
	}
	w := stallWatch{
		times: &n.storage.times, stallAfter: n.config.DiskStallAfter, cluster: n.cluster, withdraw: n.withdraw,
		log: n.log.With("data", n.config.DataDir), state: &n.storage.state, unlogged: make(chan [2]disks.State, unloggedMax),
	}
	n.tasks.run(func(context.Context) {
		for change := range w.unlogged {
			w.logChange(change[0], change[1])
		}
	})
	wanted := make(chan struct{})
	n.tasks.run(func(ctx context.Context) {
		defer close(wanted)
		defer close(w.unlogged)
		w.run(ctx, wanted)
	})
	n.tasks.run(func(context.Context) {
		probe := vfs.Probe{Watch: w.times, FS: vfs.OS{}, Name: filepath.Join(n.config.DataDir, probeName)}
		defer probe.Close()
		for range wanted {
			probe.Run()
		}
	})
}

// timedWrites returns what shows a hanging write to the stallWatch, or nil if there is none.
func (n *Node) timedWrites() func(write func() error) error {
	if n.config.DiskStallAfter == 0 {
		return nil
	}
	return n.storage.times.Time
}

// withdraw closes this node to clients and other nodes, or opens it again. Clients go first: other nodes
// replace its single active consumers as soon as its links are gone.
func (n *Node) withdraw(on bool) {
	n.broker.Suspend(broker.StalledDisk, on)
	n.network.links.Suspend(on)
}

func (w *stallWatch) run(ctx context.Context, probe chan<- struct{}) {
	judge := disks.Judge{StallAfterMS: w.stallAfter.Milliseconds()}
	began := time.Now()
	for before := disks.Sound; wait.Sleep(ctx, disks.ReadEveryMS*time.Millisecond); {
		waiting, synced, fastest := w.times.Read()
		now := judge.Observe(time.Since(began).Milliseconds(), disks.Reading{WaitingMS: waiting.Milliseconds(), Synced: synced, FastestMS: fastest.Milliseconds()})
		if own := now | before&disks.Withdrawn; w.cluster.Withdraws(own) && !disks.Needed(own, w.cluster.Holdings()) {
			now |= disks.Withdrawn
		}
		if now != before {
			w.change(before, now)
			before = now
		}
		if judge.WantsProbe() {
			select {
			case probe <- struct{}{}:
			default: // the last probe has not ended
			}
		}
	}
}

// change acts on a new state.
func (w *stallWatch) change(before, now disks.State) {
	w.state.Store(uint32(now))
	if (before ^ now).Is(disks.Withdrawn) {
		w.withdraw(now.Is(disks.Withdrawn))
	}
	w.cluster.SetDisk(now)
	select {
	case w.unlogged <- [2]disks.State{before, now}:
	default:
	}
}

func (w *stallWatch) logChange(before, now disks.State) {
	came := now &^ before
	went := before &^ now
	switch {
	case came.Is(disks.Stalled):
		w.log.Error("the disk has stalled: a write or sync does not end", "waited", w.stallAfter.String(), "setting", "disk.stall_after",
			"remedy", "check the device and its file system (dmesg), and the node's CPU limit; the node recovers by itself")
	case went.Is(disks.Stalled):
		w.log.Info("the stalled disk answers again")
	case came.Is(disks.Slow):
		w.log.Warn("the disk is slow: every sync takes long", "at_least", (disks.SlowSyncMS * time.Millisecond).String())
	case went.Is(disks.Slow):
		w.log.Info("the disk is no longer slow")
	}
	switch {
	case came.Is(disks.Withdrawn):
		w.log.Warn("the node withdraws until its disk works: it closes its connections, and other nodes take over")
	case went.Is(disks.Withdrawn) && now.Is(disks.Stalled|disks.Recovering):
		w.log.Warn("the node takes part again despite its disk, because the others have no quorum without it")
	case went.Is(disks.Withdrawn):
		w.log.Info("the node takes part again")
	}
}
