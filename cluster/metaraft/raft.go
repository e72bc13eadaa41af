package metaraft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
)

const (
	// aloneTimeout is raft's heartbeat, election and lease timeout for a single voter, which
	// has no other leader to wait for.
	aloneTimeout = 20 * time.Millisecond
	// Timeout replaces aloneTimeout if there are several voters. A failed leader is replaced in about a second,
	// and the lease outlasts two heartbeats.
	Timeout = 500 * time.Millisecond
	// LeaderTimeout is the heartbeat timeout of a node while it leads. Raft sends a heartbeat
	// every tenth to fifth of it, so a follower misses two before it starts an election.
	// Twice as many heartbeats took half of an idle leader's CPU time.
	LeaderTimeout = time.Second
	// appendEntriesMax lets a burst of commands reach a follower in few frames.
	appendEntriesMax = 512
	// commitTimeout is how often an idle leader sends its commit index. It can be long because
	// AnnounceCommit follows every command. A tenth of it took a sixth of an idle leader's
	// CPU time.
	commitTimeout = time.Second
	// snapshotThreshold bounds the entries that a start replays. trailingLogs is how far a
	// follower may lag without needing a snapshot.
	snapshotThreshold = 4_096
	trailingLogs      = 4_096
	snapshotInterval  = 30 * time.Second
)

// Config is what a Raft uses of its node.
type Config struct {
	Node      protocol.NodeID
	Dir       string  // the data directory
	Network   Network // nil for a node that stays alone
	Presence  *identity.Presence
	Addresses *identity.AddressBook
	Time      func() time.Time               // for the timestamps of commands
	Timed     func(write func() error) error // see raftstore.FailStop
	// AtFloor, if set, tells whether releases below catalog.Floor refuse the data directory. Only then may raft keep
	// new entries in raftstore.RecentFile, which some of them would overlook.
	AtFloor func() bool
	Log     hclog.Logger
	// LogEvent gets users' changes, except those that the store had at the start. It runs on raft's goroutine.
	LogEvent func(*catalog.Event)
}

// Raft is one node's part in the metadata raft. It is safe for concurrent use. View,
// Subscribe, Applied, Serve and CheckDir work before Open.
type Raft struct {
	config  Config
	life    context.Context // ends when the node stops
	failure context.Context // ends with the first failure, which is its cause
	fail    context.CancelCauseFunc
	view    *view
	store   *raftstore.Store
	marks   logMarks

	current atomic.Pointer[instance] // nil before Open; replaced by Reopen
	// inUse is held for reading during calls on the instance, and for writing to stop it.
	inUse wait.RWMutex
	// leadership receives each gain and loss of leadership, across instances.
	leadership chan bool

	handlers  map[uint16]handler
	reports   map[uint16]func() (status uint16, answer []byte)
	propose   Call[proposal, []catalog.Result]
	barrier   Call[None, None]
	propagate func(ctx context.Context, index uint64) error
	followers atomic.Pointer[followers] // of the last term that this node has led
	lacks     atomic.Pointer[change]    // from the leader's last warning
	nextPeer  atomic.Uint32             // chooses the node to ask while the leader is unknown
	announce  watermark                 // the commit index that followers should learn
	announced uint64                    // owned by announceCommits

	lastCommandOf func(context.Context, protocol.NodeID) (uint64, error)
	// onlyBarriersUntil is a committed index up to which the log has no command that View lacks. It spares
	// lastCommand from reading the same barriers again.
	onlyBarriersUntil watermark
}

// instance is one run of the raft library on the store.
type instance struct {
	*raft.Raft
	machine *machine
	quit    chan struct{} // closed when the instance stops, to end the waits of its transport
}

// New makes a Raft that is not open yet. Its calls return ErrStopped once life has ended.
func New(life context.Context, config Config) *Raft {
	r := &Raft{config: config, life: life, view: newView(), leadership: make(chan bool, 16), handlers: map[uint16]handler{}, reports: map[uint16]func() (uint16, []byte){}}
	r.marks.heavy = NewSignal()
	r.failure, r.fail = context.WithCancelCause(context.Background())
	r.propose = Register(r, MethodPropose, r.proposeHere)
	r.propagate = RegisterAction(r, MethodPropagate, r.propagateHere)
	r.lastCommandOf = RegisterReport(r, MethodLastCommand, r.lastCommand)
	r.handlers[MethodOnBehalf] = r.serveOnBehalf
	r.barrier = Register(r, MethodBarrier, func(ctx context.Context, _ None) (None, error) { return None{}, r.Barrier(ctx) })
	return r
}

// Open opens the store and starts raft. A new cluster's first node bootstraps an empty
// store, and a joining node waits for a leader to fill it. For any other node an empty store
// means lost data. Once the store has proven sound, Open calls connect for each other known
// member.
func (r *Raft) Open(id identity.Identity, connect func(protocol.NodeID)) (err error) {
	if r.store, err = raftstore.Open(r.config.Dir, r.raftLogger(), r.FailDisk); err != nil {
		return err
	}
	r.store.Timed = r.config.Timed
	if r.config.AtFloor != nil {
		r.store.AllowRecent(r.config.AtFloor)
	}
	for _, node := range r.config.Addresses.Others(id.Node) {
		connect(node)
	}
	mayBeEmpty := id.Founding || id.Joining
	exists, err := raft.HasExistingState(r.store.Logs, r.store.FailStop, r.store.Snapshots)
	if err == nil && exists && !mayBeEmpty { // for raft, a term without entries is state too
		exists, err = r.store.Holds()
	}
	switch {
	case err != nil:
		err = fmt.Errorf("look into raft store: %w", err)
	case !exists && !mayBeEmpty:
		err = fmt.Errorf("%w: the raft store of node %q is empty, though its cluster was founded; %s",
			identity.ErrMismatch, id.Node, identity.LostMetadata(r.config.Dir))
	default:
		err = r.start(!id.Together, !exists && id.Founding, 0)
	}
	if err != nil {
		return errors.Join(err, r.store.Close())
	}
	return nil
}

// start runs a new instance. The view already shows the entries up to published.
func (r *Raft) start(alone, bootstrap bool, published uint64) error {
	quit := make(chan struct{})
	config := r.raftConfig(alone)
	transport := r.newTransport(quit)
	if bootstrap {
		if err := raft.BootstrapCluster(config, r.store.Logs, r.store.FailStop, r.store.Snapshots, transport, onlyVoter(r.config.Node)); err != nil {
			return fmt.Errorf("found cluster: %w", err)
		}
	}
	r.store.SetAlone(alone)
	stored, err := r.store.Logs.LastIndex()
	if err != nil {
		return fmt.Errorf("look into raft store: %w", err)
	}
	m := &machine{view: r.view, marks: &r.marks, failed: r.Fail, state: catalog.New(), published: published, logEvent: r.config.LogEvent, logged: cmp.Or(published, stored)}
	started, err := raft.NewRaft(config, m, r.store.Logs, r.store.FailStop, r.store.Snapshots, transport)
	if err != nil {
		return cmp.Or(m.broken, fmt.Errorf("start raft: %w", err))
	}
	r.current.Store(&instance{started, m, quit})
	return nil
}

func onlyVoter(node protocol.NodeID) raft.Configuration {
	return raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(node), Address: raft.ServerAddress(node)}}}
}

func (r *Raft) raftConfig(alone bool) *raft.Config {
	timeout := Timeout
	if alone {
		timeout = aloneTimeout
	}
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(r.config.Node)
	c.HeartbeatTimeout = timeout
	c.ElectionTimeout = timeout
	c.LeaderLeaseTimeout = timeout
	c.BatchApplyCh = true
	c.CommitTimeout = commitTimeout
	c.MaxAppendEntries = appendEntriesMax
	c.SnapshotThreshold = snapshotThreshold
	c.SnapshotInterval = snapshotInterval
	c.TrailingLogs = trailingLogs
	c.NoLegacyTelemetry = true
	c.NotifyCh = r.leadership
	c.Logger = r.raftLogger()
	return c
}

// stop ends the instance and leaves the store open. The caller holds inUse.
func (i *instance) stop() error {
	stopped := i.Shutdown()
	close(i.quit)
	if err := stopped.Error(); err != nil {
		return fmt.Errorf("stop raft: %w", err)
	}
	return nil
}

// Reopen restarts raft with the timeouts for several voters, because the library can't change
// its lease while it runs. A single voter must do this before a second one joins: its short
// lease would expire with every slow answer. The view stays as it is, and calls are retried.
func (r *Raft) Reopen() error {
	r.inUse.Lock()
	defer r.inUse.Unlock()
	old := r.current.Load()
	if err := errors.Join(r.verifySnapshot(), old.stop()); err != nil {
		return err
	}
	return r.start(false, false, old.machine.applied)
}

// Close stops raft and closes the store.
func (r *Raft) Close() error {
	r.store.Release() // a write that waits for space would hold inUse for ever
	r.inUse.Lock()
	defer r.inUse.Unlock()
	if !r.store.Broken() && r.store.Found() == nil {
		r.finalSnapshot()
	}
	return errors.Join(r.current.Load().stop(), r.store.Close())
}

// Store returns raft's store.
func (r *Raft) Store() *raftstore.Store { return r.store }

// CheckDir returns an error if the data directory is no longer the one that was opened.
// Nothing may be written there, because it may belong to another node.
func (r *Raft) CheckDir() error {
	if !r.IsOpen() {
		return nil
	}
	return r.store.Found()
}

// IsOpen tells whether Open has started raft.
func (r *Raft) IsOpen() bool { return r.current.Load() != nil }

// Instance returns the running raft, for reading its state. Calls that wait need With.
func (r *Raft) Instance() *raft.Raft { return r.current.Load().Raft }

// With runs call and keeps the instance alive until it returns, because a stopping raft never
// answers the requests in its queue. If ctx ends first, call continues in the background.
func (r *Raft) With(ctx context.Context, call func(*raft.Raft) error) error {
	done := make(chan error, 1)
	go func() { // raft's futures take no context
		r.inUse.RLock()
		defer r.inUse.RUnlock()
		switch {
		case r.life.Err() != nil:
			done <- ErrStopped
		case r.Err() != nil:
			done <- r.Err()
		default:
			done <- call(r.Instance())
		}
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		if full := r.store.Waits(); full != nil {
			return fmt.Errorf("%w: the outcome is unknown: %w: %w", ErrUnavailable, full, ctx.Err())
		}
		return fmt.Errorf("%w: the outcome is unknown: %w", ErrUnavailable, ctx.Err())
	}
}

// Failed is closed when the metadata has failed.
func (r *Raft) Failed() <-chan struct{} { return r.failure.Done() }

// Err returns the first failure as an ErrFailed, or nil.
func (r *Raft) Err() error { return context.Cause(r.failure) }

// Fail records that the node must stop. Raft's goroutines may call it.
func (r *Raft) Fail(err error) {
	if r.Err() == nil {
		r.config.Log.Error("metadata failed, the node must stop", "error", err)
		r.fail(fmt.Errorf("%w: %w", ErrFailed, err))
	}
}

// FailDisk is Fail for the store. It also shuts raft down, which would otherwise start
// election after election without being able to vote.
func (r *Raft) FailDisk(err error) {
	if r.Err() != nil {
		return
	}
	r.fail(fmt.Errorf("%w: %w: %w", ErrFailed, ErrDisk, err))
	go func() {
		r.inUse.Lock()
		defer r.inUse.Unlock()
		if i := r.current.Load(); i != nil {
			i.Shutdown()
		}
	}()
}
