package sim

import (
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

// options are a seed's kinds of faults and their rates: each kind is on in about
// half of the seeds, one seed in ten has none.
type options struct {
	nodes, replicas, streams, publishers, consumers int

	length int64 // microseconds of the first phase
	pace   int64 // how many times slower clients and faults come than usual

	delayMin, delayMax int64 // of frames
	slowPerMille       int   // frames that take much longer
	resetPerMille      int   // frames that break their link
	twicePerMille      int   // frames that come twice
	latePerMille       int   // frames of a broken link that come all the same
	syncMax            int64 // a sync's longest time
	metaMax            int64 // the metadata's longest delay
	metaLossPerMille   int
	lagPerMille        int // of the times that a node would hear of commits
	midwayPerMille     int // of the commands at which the metadata's leader ends
	snapshotEvery      int // entries of raft's log

	// The mean time between two faults of a kind; 0: none of them.
	crashEvery, powerEvery, cutEvery, resetEvery, moveEvery    int64
	handoverEvery, doubtEvery, diskEvery, hangEvery, wipeEvery int64
	rotEvery, journalEvery, clockEvery, recreateEvery          int64
	strandEvery, drainEvery, balanceEvery, leaveEvery          int64
	replaceEvery, agesEvery                                    int64
	countEvery, vanishEvery, manifestEvery                     int64
	flapEvery, strandIdleEvery, passerbyEvery                  int64
	limitEvery, restEvery, absentEvery                         int64
	midTurnPerMille                                            int // of crashes
	downMax                                                    int64
	policy                                                     vfstest.Policy

	racks        []string // of each node, or nil
	replaceAfter int64    // how long a node may be away; 0: for ever
	evens        bool     // the cluster evens out its nodes by itself

	bookmarks bool // clients store offsets through any node
	kafka     bool // groups commit, and producers are idempotent
	onlyMoves bool // leaders change only by plan
	extended  bool // nodes raise their format late, and a copier leaves gaps

	bodyMax     int
	batchMax    int // records of a sub-batch; 0: there are none
	visitEvery  int64
	retainEvery time.Duration
	limits      protocol.Limits
	cache       int64
	disk        replication.DiskConfig // zero unless a test fills disks
	compactRate int64                  // bytes a second; negative: nothing is compacted
	faultless   bool
	settings    streamSettings

	tombstonePatience time.Duration
}

type streamSettings struct {
	replication.Settings
}

// draw draws a seed's options.
func (w *World) draw() {
	o := &w.opts
	switch d := w.rng.IntN(100); {
	case d < 55:
		o.nodes = 3
	case d < 92:
		o.nodes = 5
	default:
		o.nodes = 1
	}
	o.replicas = o.nodes
	if o.nodes == 5 && w.chance(700) {
		o.replicas = 3
	}
	o.streams = 1 + w.rng.IntN(3)
	o.publishers = 1 + w.rng.IntN(4)
	o.consumers = 1 + w.rng.IntN(3)
	o.length = w.stretch * w.between(2*second, 6*second)
	if w.chance(30) {
		o.length *= 4
	}
	o.pace = 1
	o.retainEvery = 500 * time.Millisecond
	o.delayMin = 100 * microsecond
	o.delayMax = w.between(500*microsecond, 20*millisecond)
	o.syncMax = w.between(200*microsecond, 10*millisecond)
	o.metaMax = w.between(millisecond, 50*millisecond)
	o.snapshotEvery = int(w.between(2, 30))
	o.downMax = w.between(100*millisecond, 3*second)
	o.policy = w.drawPolicy()
	o.bodyMax = 64
	if w.chance(300) {
		o.bodyMax = 12_000
	}
	// The cache holds everything or nothing. Evictions depend on the capacities of pooled
	// buffers, which differ between runs.
	o.cache = 256 << 20
	if w.chance(400) {
		o.cache = 1
	}
	o.compactRate = -1
	if w.chance(400) {
		o.compactRate = w.between(10_000, 2_000_000)
	}
	o.limits = protocol.Limits{RetryAfter: 200, TransferAfter: 1000, HoldAfter: 400}
	if w.seed%3 == 0 { // few simulated streams are busy enough for the default
		o.limits.CommitDelay = 50
	}
	if w.chance(300) {
		o.limits.WindowChunks = 1 + w.rng.IntN(8)
	}
	if w.chance(200) {
		o.limits.UncommittedBytes = w.between(1000, 100_000)
	}
	o.settings.Pacing = tracking.Pacing{IntervalMin: w.between(20, 250), IntervalMax: w.between(100, 2000)}
	o.settings.Log = segstore.Config{SegmentBytes: 1, CheckpointBytes: w.between(1000, 200_000)}
	if w.chance(600) {
		o.settings.Log.ControlBytes = w.between(200, 4000)
	}
	if w.chance(400) {
		o.settings.RetainBytes = w.between(1, 300_000)
	}
	if w.chance(400) {
		o.batchMax = 2 + w.rng.IntN(6)
	}
	if w.chance(300) {
		o.settings.Log.Caps.Publishers = int(w.between(5, 8))
		o.visitEvery = w.between(20*millisecond, 200*millisecond)
	}
	if w.chance(300) {
		w.drawTracking()
	}
	if w.chance(100) {
		o.faultless = true
		return
	}
	w.drawFaults()
}

// drawTracking writes much tracking and compacts it soon, so that a returning follower meets
// gaps.
func (w *World) drawTracking() {
	o := &w.opts
	o.compactRate = 20_000_000
	o.consumers = int(w.between(3, 6))
	o.settings.Pacing = tracking.Pacing{IntervalMin: 20, IntervalMax: 40}
	o.settings.Log.ControlBytes = w.between(200, 800)
}

// drawSkew draws how far a node's clock is from the others'.
func (w *World) drawSkew() time.Duration {
	if w.opts.clockEvery == 0 {
		return 0
	}
	return time.Duration(w.between(-3600, 3600)) * time.Second
}

func (w *World) drawFaults() {
	o := &w.opts
	maybe := func(v *int64, low, high int64) {
		if w.chance(500) {
			*v = w.between(low, high)
		}
	}
	rate := func(v *int, most int64) {
		if w.chance(500) {
			*v = int(w.between(1, most))
		}
	}
	maybe(&o.crashEvery, 500*millisecond, 5*second)
	maybe(&o.powerEvery, 500*millisecond, 5*second)
	maybe(&o.cutEvery, 500*millisecond, 4*second)
	maybe(&o.resetEvery, 200*millisecond, 3*second)
	maybe(&o.handoverEvery, 500*millisecond, 4*second)
	maybe(&o.doubtEvery, 500*millisecond, 4*second)
	if w.chance(300) {
		o.diskEvery = w.between(500*millisecond, 4*second)
	}
	if w.chance(250) {
		o.hangEvery = w.between(second, 4*second)
	}
	if w.chance(250) {
		o.wipeEvery = w.between(2*second, 8*second)
	}
	if w.chance(200) {
		o.rotEvery = w.between(500*millisecond, 3*second)
	}
	if w.chance(150) {
		o.journalEvery = w.between(300*millisecond, second) // most attempts find that the node cannot be spared
	}
	if w.chance(300) {
		o.clockEvery = w.between(200*millisecond, 2*second)
	}
	if w.chance(150) {
		o.recreateEvery = w.between(500*millisecond, 3*second)
	}
	if w.chance(300) {
		o.strandEvery = w.between(500*millisecond, 3*second)
	}
	if o.replicas < o.nodes {
		maybe(&o.moveEvery, 500*millisecond, 3*second)
		maybe(&o.balanceEvery, 500*millisecond, 3*second)
		if w.chance(300) {
			o.leaveEvery = w.between(second, 4*second)
		}
	}
	if w.chance(300) {
		o.drainEvery = w.between(500*millisecond, 3*second)
	}
	rate(&o.lagPerMille, 700)
	rate(&o.midwayPerMille, 100)
	rate(&o.slowPerMille, 50)
	rate(&o.resetPerMille, 10)
	rate(&o.twicePerMille, 20)
	rate(&o.latePerMille, 500)
	rate(&o.metaLossPerMille, 100)
	rate(&o.midTurnPerMille, 1000)
	if o.nodes > 1 && w.seed%8 == 5 { // not drawn: the other seeds stay what they were
		o.replaceEvery = w.between(500*millisecond, 3*second)
	}
}

func (w *World) drawPolicy() vfstest.Policy {
	keeps := []vfstest.Keep{vfstest.KeepNone, vfstest.KeepNoneOrAll, vfstest.KeepPrefix, vfstest.KeepAny}
	p := vfstest.Policy{Writes: keeps[w.rng.IntN(len(keeps))], Names: keeps[w.rng.IntN(len(keeps))], BordersMax: 4}
	if w.chance(500) {
		p.Tears = vfstest.TearAny
	}
	p.Grown = w.chance(300)
	p.Ordered = w.chance(200)
	return p
}
