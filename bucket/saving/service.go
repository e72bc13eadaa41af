// Package saving saves a cluster's streams to a bucket, and deletes what has expired there. It is the write path
// of continuous backup and tiered storage.
//
// Every node runs one Service. It uploads the streams that the node leads (queue.go decides when,
// round.go does it, and generation.go uploads a cleaned log again). On the metadata's leader it also renews the cluster's lease
// on its folder (lease_renew.go, statement.go), writes manifests of the definitions, and sweeps
// expired objects away (upkeep.go). resume.go ends a halt, which stops uploads when the bucket
// contradicts the cluster. Package layout makes the decisions.
//
// The package reaches the metadata, the logs and the store through interfaces, so a simulation runs
// it unchanged.
//
// Invariants:
//
//   - The catalog records a part or a restore point only after the store has acknowledged it (for S3, see objects.Proving).
//   - A restore point is written only after the parts that it needs.
//   - Nothing is written or deleted without a fresh lease (gate.go), except by a resume, which only moves, and for the mark of a take-over.
//   - Only the sweep deletes data, and only what retention, a trim, a deletion or a new generation has released.
//   - A thinned chunk is uploaded only for a new generation, which has every key before it gets a restore point.
//   - Missing or corrupt objects are recorded (damage.go), and stop no upload.
//   - Damage in the log stops no upload if the bucket has those messages (salvage.go).
//   - No replica waits for the bucket.
package saving

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Metadata is the part of *cluster.Cluster that saving needs.
type Metadata interface {
	Node() protocol.NodeID
	Leader() (protocol.NodeID, bool)
	View() *catalog.State
	Current(ctx context.Context) error
	Propose(ctx context.Context, body catalog.Body) (catalog.Result, error)
}

// Log is this node's replica of a stream.
type Log interface {
	// Progress is cheap, and never waits.
	Progress() Progress
	// RestorePoint fails unless the replica leads. All of the restore point's messages are committed.
	RestorePoint(ctx context.Context) (*RestorePoint, error)
	// Read yields the committed chunks of the local log, from the one that holds an offset or follows it.
	// Each is valid until the next.
	Read(from chunk.Offset) iter.Seq2[*Chunk, error]
	// Totals returns the running totals at the start of a local segment. It may read from the disk.
	Totals(stored *catalog.Stored, at chunk.Offset) catalog.Totals
	// Cleaning never waits, but takes longer than Progress.
	Cleaning() layout.Cleaning
	// PauseCleaner keeps the log as it is until resume. Pauses may overlap.
	PauseCleaner(ctx context.Context) (resume func())
}

// Progress tells whether a log needs attention.
type Progress struct {
	Epoch chunk.Epoch // that the replica leads, or 0
	// Changes rises with every new message, stored offset and sequence.
	Changes uint64
	// Bytes rises by the size of each chunk's data.
	Bytes uint64
	// Expired is where the stream's limits and trims want it to begin, or 0.
	Expired chunk.Offset
	// Evicting is how far the parts must reach for an eviction, or to stand in for damage, or 0. Even a small remainder below it becomes a part.
	Evicting chunk.Offset
	// First is where the log starts.
	First chunk.Offset
}

// RestorePoint is a consistent state of a log.
type RestorePoint struct {
	Epoch       chunk.Epoch
	Time        chunk.Timestamp
	First, Next chunk.Offset // of the local log
	Digest      chunk.Digest // at Next
	Gaps        chunk.Holes
	Offsets     []archive.Offset
	Sequences   []archive.Sequence
	RewindPoint archive.RewindPoint
}

// Chunk is a chunk with the log's running digests before and after it.
type Chunk struct {
	archive.Chunk
	Before, After chunk.Digest
}

// Logger is the part of hclog.Logger that saving needs.
type Logger interface {
	Info(message string, args ...any)
	Warn(message string, args ...any)
}

// Config holds the settings and the dependencies of a Service.
type Config struct {
	// Store is the root of URL. It is nil on a node without bucket.url, which then only applies its streams' limits.
	Store objects.Store
	URL   string

	Streams          string // a regular expression
	Interval         time.Duration
	KeepDeleted      time.Duration
	UploadsPerSecond float64
	// Buffers is the number of parts that may be in memory, from 1 to BuffersMax.
	Buffers int
	// PartBytes is the size of a full part; 0 means the constant of that name.
	PartBytes int

	Metadata Metadata
	// Log returns this node's replica of a stream, or nil.
	Log func(chunk.Incarnation) Log
	// Describe returns a stream's name, arguments and limits.
	Describe func(*catalog.Stream) *archive.Description
	// Manifest returns the definitions and the saved streams, without a time.
	Manifest func(*catalog.State) (*archive.Manifest, error)
	// Lags returns how far each stream's uploads are behind, from all nodes that answer before ctx ends.
	Lags func(ctx context.Context) []Lag
	// Now returns the cluster's time. It only labels manifests and leases.
	Now    func() chunk.Timestamp
	Logger Logger
}

const (
	// PartBytes is the size of a full part.
	PartBytes = 8 << 20
	// BuffersMax full parts are uploaded at once.
	BuffersMax = 4
	// metadataTimeout bounds a call of the metadata, and the wait for a restore point.
	metadataTimeout = 15 * time.Second
	// startTicks is how long the metadata's leader may take to turn saving on.
	startTicks = 60
)

// tick is how often the loops look for work.
func (c *Config) tick() time.Duration { return min(c.Interval/4, time.Second) }

func (c *Config) leads() bool {
	leader, known := c.Metadata.Leader()
	return known && leader == c.Metadata.Node()
}

// current returns the catalog as a majority knows it.
func (c *Config) current(ctx context.Context) (*catalog.State, error) {
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	err := c.Metadata.Current(ctx)
	return c.Metadata.View(), err
}

// do proposes a command, and returns the first refusal.
func (c *Config) do(ctx context.Context, body catalog.Body) error {
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	result, err := c.Metadata.Propose(ctx, body)
	return cmp.Or(err, result.Err())
}

func (c *Config) folder(b *catalog.Bucket) objects.Store { return objects.Within(c.Store, b.Cluster) }

// Service is one node's share of saving.
type Service struct {
	config  *Config
	gate    *gate
	queue   *queue
	renewer *renewer
	upkeep  *upkeep
	// ticksOff counts for how long the catalog has had no bucket.
	ticksOff atomic.Int64
}

// New returns a Service that does nothing until Run.
func New(c Config) *Service {
	c.PartBytes = cmp.Or(c.PartBytes, PartBytes)
	g := newGate(&c)
	u := newUpkeep(&c, g)
	return &Service{config: &c, gate: g, queue: newQueue(&c, g), renewer: newRenewer(&c, g, u), upkeep: u}
}

// Run works until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	group.Go(func() { s.queue.run(ctx) })
	group.Go(func() { s.report(ctx) })
	if s.config.Store != nil {
		group.Go(func() { s.renewer.run(ctx) })
		group.Go(func() { s.upkeep.writeManifests(ctx) })
		group.Go(func() { s.upkeep.sweeps(ctx) })
	}
}

// StopTimeout is how long a stop waits for the bucket. Streams that the node still leads take no messages meanwhile.
const StopTimeout = 5 * time.Second

// SaveLast saves the streams that this node leads, and the definitions if it holds the lease. Call it before Run ends.
func (s *Service) SaveLast(ctx context.Context) {
	if s.config.Store == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, StopTimeout)
	defer cancel()
	var led []chunk.Incarnation
	for stream := range s.config.Metadata.View().Streams() {
		if stream.Saved() && stream.Leader.Node == s.config.Metadata.Node() {
			led = append(led, stream.Incarnation)
		}
	}
	manifest := make(chan error, 1)
	go func() { manifest <- s.upkeep.flush(ctx) }()
	if err := cmp.Or(s.Flush(ctx, led), <-manifest); err != nil {
		s.config.Logger.Warn("the node stops although the bucket may lack its last changes", "error", err)
	}
}

// HoldsLease reports whether the cluster has a fresh lease at this node's URL, and is not halted. It never waits.
func (s *Service) HoldsLease() bool {
	_, err := s.gate.fresh()
	return err == nil
}

// report keeps this node's settings in the catalog.
func (s *Service) report(ctx context.Context) {
	c := s.config
	own := catalog.BucketMember{Node: c.Metadata.Node(), URL: c.URL, KeepMillis: c.KeepDeleted.Milliseconds()}
	for wait.Sleep(ctx, c.tick()) {
		b := c.Metadata.View().Bucket()
		if b == nil {
			s.ticksOff.Add(1)
			continue
		}
		s.ticksOff.Store(0)
		if known, _ := b.Member(own.Node); known != own {
			_ = c.do(ctx, &catalog.ReportBucket{Cluster: b.Cluster, Member: own}) // the next tick repeats it
		}
	}
}

// Report describes the state of this node's uploads.
type Report struct {
	// Unsaved lists the streams that the node leads, and that have changed since their last restore point.
	Unsaved []Unsaved
	// SavedBytes counts the messages that the bucket holds of the streams that the node leads.
	SavedBytes uint64
	// UnsavedMax is the longest time for which a stream should be unsaved.
	UnsavedMax time.Duration
	// Upkeep is the present failure of the lease, the manifests, the sweep or a new generation, if any.
	Upkeep error

	lags []Lag
}

// Unsaved is a stream with changes that the bucket lacks.
type Unsaved struct {
	Stream chunk.Incarnation
	For    time.Duration
	Err    error // why the last attempt failed, or why none is made
}

// Report returns the state of this node's uploads. It never waits for the bucket or the metadata.
func (s *Service) Report() Report {
	var r Report
	if published := s.queue.report.Load(); published != nil {
		r = *published
	}
	switch b, interval := s.config.Metadata.View().Bucket(), s.config.Interval; {
	case s.config.Store == nil:
	case b == nil && errors.Is(s.renewer.failure.lasting(0), errNested):
		r.Upkeep = s.renewer.failure.lasting(0)
	case s.ticksOff.Load() > startTicks:
		r.Upkeep = errors.New("uploads have not begun; all nodes need bucket.url")
	case b != nil && s.config.leads() && !b.Started():
		r.Upkeep = s.renewer.failure.lasting(0)
	case b != nil && s.config.leads() && b.Halt == "":
		r.Upkeep = cmp.Or(s.renewer.failure.lasting(interval), s.upkeep.manifestFailure.lasting(2*interval), s.upkeep.sweepFailure.lasting(0), r.Upkeep)
	}
	return r
}

// failure holds the result of a loop's last attempt. It logs when failures begin and end.
type failure struct {
	mu    sync.Mutex
	err   error
	since time.Time
}

func (f *failure) set(ctx context.Context, log Logger, what string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case ctx.Err() != nil:
	case err != nil && f.err == nil:
		log.Warn(what+" fails", "error", err)
		f.since = time.Now()
	case err == nil && f.err != nil:
		log.Info(what + " works again")
	}
	f.err = err
}

// lasting returns the failure if no attempt has succeeded for so long.
func (f *failure) lasting(d time.Duration) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.since) < d {
		return nil
	}
	return f.err
}

// random returns a random number. It never returns 0.
func random() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never fails
	return binary.BigEndian.Uint64(b[:]) | 1
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
