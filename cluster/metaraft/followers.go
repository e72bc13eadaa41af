package metaraft

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
)

// followerCheckEvery is how often the leader warns a node that lacks a change, and how often a waiting
// change looks at the clock. It is well below the time between StaleAfter and SilenceTimeout.
const followerCheckEvery = 200 * time.Millisecond

// A commit takes slowCommit only if the leader or a majority is slow. A follower that is a few writes behind
// the others then lags by more than StaleAfter, so it gets graceCommits commit times more, up to graceMax.
const (
	slowCommit   = StaleAfter / 2
	graceCommits = 3
	graceMax     = 30 * time.Second
)

// followers tracks which changes of definitions the other nodes have applied, for one term of the leader.
//
// A node can't tell by itself that it lags: raft answers heartbeats without the disk, and they carry no commit index.
// So the leader warns it. Time counts from when a majority has applied the change, and so a cluster that is slow
// everywhere keeps its clients. It counts from the oldest change that a node lacks, and so a silent node
// delays the cluster once, and not once for each change.
type followers struct {
	term     context.Context
	began    time.Time
	ask      func(context.Context, protocol.NodeID, uint64)
	warn     func(context.Context, protocol.NodeID, change) (applied uint64)
	presence *identity.Presence
	progress wait.Broadcast

	mu      sync.Mutex // guards the fields below, and each follower
	nodes   map[protocol.NodeID]*follower
	changes []change      // by index; only the first may be older than SilenceTimeout when another is added
	grace   time.Duration // follows from the last commit
}

type follower struct {
	applied, wanted uint64
	followed        bool // follow is running
}

// change is a change of definitions, with the time at which a majority had applied it, plus any grace.
type change struct {
	index   uint64
	applied time.Time
}

// await returns when each node has applied an index or serves no clients, or when ctx or the term ends.
func (f *followers) await(ctx context.Context, nodes []protocol.NodeID, index uint64) {
	for ctx.Err() == nil && f.term.Err() == nil {
		progress := f.progress.Next()
		if f.check(nodes, index) {
			return
		}
		select {
		case <-progress:
		case <-time.After(followerCheckEvery):
		case <-ctx.Done():
		}
	}
}

// check follows the nodes that lack an index, and reports whether none of them serves clients.
func (f *followers) check(nodes []protocol.NodeID, index uint64) (done bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	done = true
	lead := 1 // by how many the linked nodes with the change, this one included, outnumber those without
	for _, node := range nodes {
		n := f.nodes[node]
		if n == nil {
			n = &follower{}
			f.nodes[node] = n
		}
		if n.applied >= index {
			lead++
			continue
		}
		n.wanted = max(n.wanted, index)
		if !n.followed {
			n.followed = true
			go f.follow(node, n)
		}
		if f.mayServe(node, n) {
			done = false
			if f.presence.Linked(node) {
				lead--
			}
		}
	}
	if lead > 0 {
		f.record(index)
	}
	return done
}

func (f *followers) mayServe(node protocol.NodeID, n *follower) bool {
	// The node may have heard the previous leader, so its silence counts only from this term on.
	waited := min(f.presence.Unlinked(node), time.Since(f.began))
	if oldest, lacks := f.oldestLacked(n); lacks {
		waited = max(waited, time.Since(oldest.applied))
	}
	return waited < SilenceTimeout && !f.presence.Stopping(node)
}

func (f *followers) record(index uint64) {
	if n := len(f.changes); n > 0 && f.changes[n-1].index >= index {
		return
	}
	for len(f.changes) > 1 && time.Since(f.changes[1].applied) >= SilenceTimeout {
		f.changes = f.changes[1:]
	}
	applied := time.Now().Add(f.grace)
	for i := range f.changes { // an earlier change is never due after a later one
		if f.changes[i].applied.After(applied) {
			f.changes[i].applied = applied
		}
	}
	f.changes = append(f.changes, change{index: index, applied: applied})
}

// timeCommit returns a function to call when a commit ends.
func (f *followers) timeCommit() (end func()) {
	began := time.Now()
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.grace = 0
		if took := time.Since(began); took >= slowCommit {
			f.grace = min(graceCommits*took, graceMax)
		}
	}
}

func (f *followers) oldestLacked(n *follower) (change, bool) {
	i, _ := slices.BinarySearchFunc(f.changes, n.applied+1, func(c change, index uint64) int { return cmp.Compare(c.index, index) })
	if i == len(f.changes) {
		return change{}, false
	}
	return f.changes[i], true
}

// follow keeps one request open until a node has applied all that is wanted, and warns it meanwhile.
func (f *followers) follow(node protocol.NodeID, n *follower) {
	ctx, cancel := context.WithCancel(f.term)
	defer cancel()
	go f.keepWarning(ctx, node, n)
	for {
		f.mu.Lock()
		wanted := n.wanted
		behind := n.applied < wanted
		n.followed = behind
		f.mu.Unlock()
		if !behind {
			return
		}
		f.ask(ctx, node, wanted)
		if ctx.Err() != nil {
			return
		}
		f.advance(n, wanted)
	}
}

func (f *followers) keepWarning(ctx context.Context, node protocol.NodeID, n *follower) {
	for again := false; again || wait.Sleep(ctx, followerCheckEvery); {
		f.mu.Lock()
		oldest, lacks := f.oldestLacked(n)
		f.mu.Unlock()
		again = lacks && f.advance(n, f.warn(ctx, node, oldest)) // it may lack a later change instead
	}
}

// advance records a node's answer, and reports whether it was news.
func (f *followers) advance(n *follower, applied uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if applied <= n.applied {
		return false
	}
	n.applied = applied
	f.progress.Announce()
	return true
}
