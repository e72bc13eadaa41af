// Package history is the read path of tiered storage. It reads the messages that have left a node's disk from
// the bucket's parts.
//
// A part is one uploaded file of a stream's chunks. The package decides nothing about deleting,
// and writes nothing. Read Stream and cursor first.
//
//	segstore.Reader → cursor → block ← load ← part ← partIndex ← LIST
//	                     └─ request ────┘      GET
//
// A cursor never waits. If the cache lacks its offset, a request finds the part (request.go), and a load turns a range
// of that into blocks of verified chunks (load.go). All readers of a node share one cache of blocks
// (cache.go). An idle cursor holds only a position, so the cache bounds the memory.
//
// Invariant: only Stored.First, the stream's first offset in the catalog, and a loss that the operator
// has accepted let a reader skip an offset. Every other reason not to have a chunk is an error.
package history

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// Config holds the parts of a Service. Only CatchUp may wait.
type Config struct {
	// Store is the root of bucket.url, or nil without one.
	Store       objects.Store
	MemoryBytes int64

	// Stream returns the newest known state of a stream, or nil.
	Stream func(chunk.Incarnation) *catalog.Stream
	// Bucket returns the catalog's record, or nil.
	Bucket func() *catalog.Bucket
	// CatchUp returns once Stream and Bucket know all that a majority knows.
	CatchUp func(context.Context) error
	// HoldsLease reports whether the cluster has recently renewed its lease, the object in Store that
	// shows that it owns its folder.
	HoldsLease func() bool
	// Expiring, if set, reports whether the bucket may soon delete a stream's objects by a rule of its own.
	Expiring func(*catalog.Stream) bool
	Warn     func(message string, args ...any)
}

// Service is one node's reader of the bucket.
type Service struct {
	config  Config
	context context.Context
	cache   *cache
	lookups chan struct{} // holds a token during a lookup of Locate

	mu       sync.Mutex // guards failures
	failures map[chunk.Incarnation]*failure
}

// failure is the last error that a stream's readers have met.
type failure struct {
	since  chunk.Epoch // the epoch in which the stream's saving had last begun or resumed
	from   chunk.Offset
	err    error
	at     time.Time
	logged time.Time
}

// failureShown is how long a failure is reported if no reader tries that offset again.
const failureShown = time.Minute

// New returns a Service that works until ctx ends.
func New(ctx context.Context, c Config) *Service {
	return &Service{config: c, context: ctx, cache: newCache(ctx, c.MemoryBytes), lookups: make(chan struct{}, 1), failures: map[chunk.Incarnation]*failure{}}
}

// Run frees unused memory until ctx ends.
func (s *Service) Run(ctx context.Context) {
	for wait.Sleep(ctx, unusedFor/4) {
		s.cache.expire()
	}
}

// Report says how reading goes.
type Report struct {
	CacheBytes int64
	Waiting    int      // readers
	Failures   []string // one for each stream
}

// Report returns the service's current state. It never waits.
func (s *Service) Report() (r Report) {
	r.CacheBytes, r.Waiting = s.cache.stats()
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, f := range s.failures {
		stream := s.config.Stream(i)
		if stream == nil || stream.Stored.Since != f.since || stream.Stored.First > f.from || time.Since(f.at) > failureShown {
			delete(s.failures, i)
			continue
		}
		r.Failures = append(r.Failures, fmt.Sprintf("%s (%v)", stream.Name, f.err))
	}
	slices.Sort(r.Failures)
	return r
}

// note records how an attempt to read an offset has ended.
func (s *Service) note(stream *catalog.Stream, from chunk.Offset, err error) {
	s.mu.Lock()
	f := s.failures[stream.Incarnation]
	now := time.Now()
	if err == nil {
		if f != nil && f.from == from {
			delete(s.failures, stream.Incarnation)
		}
		s.mu.Unlock()
		return
	}
	next := &failure{since: stream.Stored.Since, from: from, err: err, at: now, logged: now}
	if f != nil && now.Sub(f.logged) < failureShown {
		next.logged = f.logged
	}
	s.failures[stream.Incarnation] = next
	s.mu.Unlock()
	if next.logged.Equal(now) {
		s.config.Warn("a reader can't get a stream's tiered messages", "stream", stream.Name, "vhost", stream.VHost, "offset", from, "error", err)
	}
}

// Stream is the history of one stream. It implements replication.History.
type Stream struct {
	service     *Service
	incarnation chunk.Incarnation
	promised    chunk.Epoch
	// last is the stream's last known catalog entry. It outlives a purge, so that readers then fail and don't skip messages.
	last atomic.Pointer[catalog.Stream]
	// oldest caches the stream's first part, so that retention makes no request while that part stays.
	oldest    atomic.Pointer[oldestPart]
	locations locations
	times     timePages
}

// Of returns a stream's history, whether the stream is saved or not. promised is the last epoch that the
// node's replica has taken part in, or 0.
func (s *Service) Of(i chunk.Incarnation, promised chunk.Epoch) *Stream {
	return &Stream{service: s, incarnation: i, promised: promised}
}

var unknown catalog.Stream

// known returns the stream's last known catalog entry, and never nil.
func (h *Stream) known() *catalog.Stream {
	s := h.service.config.Stream(h.incarnation)
	last := h.last.Load()
	if s != nil && h.mayBeSaved(s) {
		assumed := *s
		assumed.Stored = catalog.Stored{Since: h.promised, First: s.Origin.FirstOffset, Next: s.Origin.FirstOffset}
		s = &assumed
	}
	switch {
	case s == nil && last == nil:
		return &unknown
	case s == nil:
		return last
	case s != last:
		h.last.Store(s)
	}
	return s
}

// mayBeSaved reports whether saving may have begun in an epoch that the log knows and the catalog does not.
// A node that starts without a majority has only the last snapshot of the catalog.
func (h *Stream) mayBeSaved(s *catalog.Stream) bool {
	config := &h.service.config
	return !s.Saved() && s.Epoch < h.promised && (config.Store != nil || config.Bucket() != nil)
}

// First returns the stream's first offset in the bucket, or the highest possible offset if the stream is not saved.
// It does not check where the catalog says that the uploads end, because this node's catalog may be behind.
func (h *Stream) First() chunk.Offset {
	if s := h.known(); s.Saved() {
		return s.Stored.First
	}
	return math.MaxUint64
}

// Spare implements segstore.History. It offers the parts only to a stream's sole voter, because a peer repairs
// the damage of any other.
func (h *Stream) Spare() (first, next chunk.Offset) {
	s := h.known()
	b := h.service.config.Bucket()
	if !s.Saved() || len(s.Voters()) != 1 || h.service.config.Store == nil || b == nil || !partsAreCertain(s, b) {
		return 0, 0
	}
	return max(s.Stored.First, s.Stored.Damage().Next), s.Stored.Next
}

// Open implements segstore.History.
func (h *Stream) Open() segstore.Cursor { return &cursor{stream: h} }

// Saved returns the range of the stream that the bucket holds, for local retention. ok is false if the stream is not
// saved.
func (h *Stream) Saved() (_ retention.Saved, ok bool) {
	s := h.known()
	if !s.Saved() {
		return retention.Saved{}, false
	}
	b := h.service.config.Bucket()
	stored := &s.Stored
	saved := retention.Saved{First: markOf(stored.First, 0, stored.Dropped), Next: markOf(stored.Next, 0, stored.Totals)}
	saved.RestBytes = stored.Held().Minus(stored.Size()).Bytes
	saved.LacksBelow = stored.Damage().Next
	saved.Firm = b != nil && partsAreCertain(s, b) && h.service.config.HoldsLease()
	if expiring := h.service.config.Expiring; expiring != nil && expiring(s) {
		saved.Firm = false
	}
	return saved, true
}

// partsAreCertain reports whether nothing in the catalog casts doubt on a stream's parts.
func partsAreCertain(s *catalog.Stream, b *catalog.Bucket) bool {
	// Release 0.4 recorded damage as a finding, which lasts until the next sweep.
	flawed := slices.ContainsFunc(b.Findings, func(f catalog.SweepFinding) bool { return f.Stream == s.Incarnation })
	// The catalog has a bounded list of faults found in the bucket, with those of streams first. If
	// they fill the list, it may lack this stream's.
	unlisted := len(b.Findings) == catalog.FindingsMax && b.Findings[catalog.FindingsMax-1].Stream != 0
	// After a recovery the log may have other messages than the parts, until the upload of a restore
	// point or `bucket resume` has compared them.
	compared := max(s.Stored.RestorePoint.Epoch, s.Stored.Since) >= s.Recovered
	return b.Halt == "" && s.Stored.Halt == "" && compared && !flawed && !unlisted
}

// Empty reports whether the bucket has no part of a saved stream. If the log of such a stream starts later than the
// catalog says, the earlier messages were deleted before saving began. Empty is false while saving is halted, because
// the catalog may then have lost its record of some parts.
func Empty(s *catalog.Stream, b *catalog.Bucket) bool {
	return s.Stored.First == s.Stored.Next && s.Stored.Halt == "" && b != nil && b.Halt == ""
}

func markOf(o chunk.Offset, t chunk.Timestamp, totals catalog.Totals) retention.Mark {
	return retention.Mark{Offset: o, Time: t, Bytes: totals.Bytes, Messages: totals.Messages}
}
