package catalog

import (
	"fmt"
	"regexp"
	"slices"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Bucket says where the cluster saves its streams for backup and tiered storage, and whether it may
// write there. It may write while it holds a fresh lease: an object that it writes at intervals, to
// detect a second cluster in the same folder. bucket/FORMAT.md has the details.
type Bucket struct {
	URL string `json:"url"`
	// Cluster names this cluster's folder. It is drawn anew whenever saving is turned on.
	Cluster string `json:"cluster"`
	// Version counts the changes of Held, Pending and Halt.
	Version uint64 `json:"version,omitempty"`
	// Held is the newest lease that was written and found without a rival, another cluster's
	// lease.
	Held Lease `json:"held,omitzero"`
	// Pending are later leases, oldest first. Each may or may not be in the bucket.
	Pending []Lease `json:"pending,omitempty"`
	// Halt says why nothing is written or deleted, or is empty.
	Halt string `json:"halt,omitempty"`
	// Temporary means that the halt ends when the held lease is found again.
	Temporary bool `json:"temporary,omitempty" since:"6"`
	// SweepAfterMillis is the clock up to which a restore has paused the sweep.
	SweepAfterMillis int64 `json:"sweep-after-ms,omitempty" since:"6"`
	// TakingOver means that the cluster is adopting the folder's streams, and writes only leases there.
	TakingOver bool `json:"taking-over,omitempty" since:"6"`
	// Outages has one entry for each take-over of the folder, oldest first.
	Outages []Outage `json:"outages,omitempty" since:"7"`
	// Replaced is when another cluster took the folder over, or 0. This cluster is then halted.
	Replaced chunk.Timestamp `json:"replaced,omitempty" since:"7"`
	// Fenced means that the cluster has learned of that under Release011 or later, and refuses publishers.
	Fenced bool `json:"fenced,omitempty" since:"11"`
	// ClockMillis is the time for which the cluster has held leases. It never goes back.
	ClockMillis int64 `json:"clock-ms,omitempty"`
	// IntervalMillis and Streams are settings of the node that wrote Held.
	IntervalMillis int64  `json:"interval-ms,omitempty"`
	Streams        string `json:"streams,omitempty"`
	// Members have reported their settings.
	Members []BucketMember `json:"members,omitempty"`
	// Findings are those of the last sweep, at most FindingsMax. From Release05 on, those of a stream are in
	// its Stored instead.
	Findings []SweepFinding `json:"findings,omitempty"`

	pattern *regexp.Regexp // Streams, compiled
}

// Lease is an object by which a cluster shows that it uses its folder.
//
// Stored keys, JSON names and the texts that users see call it a claim, and must keep that word.
type Lease struct {
	Serial uint64 `json:"serial"`
	// Random is 0 in a lease that was never written: the one with which a cluster starts or resumes.
	Random uint64 `json:"random,omitempty"`
}

// BucketMember holds the settings of one node.
type BucketMember struct {
	Node       protocol.NodeID `json:"node"`
	URL        string          `json:"url,omitempty"`
	KeepMillis int64           `json:"keep-ms,omitempty"`
}

// SweepFinding describes an object that is missing, flawed or foreign.
type SweepFinding struct {
	Stream chunk.Incarnation `json:"stream,omitzero"` // 0 if the object belongs to no stream
	Text   string            `json:"text"`
}

const (
	// FindingsMax bounds what a sweep records. `bucket verify` lists the rest.
	FindingsMax = 20
	// pendingMax bounds the remembered leases whose upload was never confirmed. If a forgotten
	// lease reaches the bucket after all, it looks like another cluster's, and this cluster stops
	// writing there.
	pendingMax = 64
	// freshIntervals is how long a lease permits writes. Two leases in a row may fail.
	freshIntervals = 3
)

// Bucket returns nil unless the cluster saves its streams.
func (s *State) Bucket() *Bucket { return s.bucket }

// FreshMillis returns how long a lease permits writes.
func (b *Bucket) FreshMillis() int64 { return freshIntervals * b.IntervalMillis }

// Started reports whether the cluster has ever held a lease. No stream is saved before that.
func (b *Bucket) Started() bool { return b != nil && b.Held.Serial > 0 }

// Selects reports whether a stream of this name should be saved.
func (b *Bucket) Selects(name string) bool { return b.Started() && b.pattern.MatchString(name) }

// Newest returns the last lease that was recorded.
func (b *Bucket) Newest() Lease {
	if len(b.Pending) > 0 {
		return b.Pending[len(b.Pending)-1]
	}
	return b.Held
}

// Member returns what a node has reported.
func (b *Bucket) Member(node protocol.NodeID) (BucketMember, bool) {
	if at := slices.IndexFunc(b.Members, func(m BucketMember) bool { return m.Node == node }); at >= 0 {
		return b.Members[at], true
	}
	return BucketMember{}, false
}

// BucketKeepMillis returns the longest time for which a member keeps deleted objects, or 0 if none has reported.
func (s *State) BucketKeepMillis() (keep int64) {
	if s.bucket == nil {
		return 0
	}
	for _, m := range s.bucket.Members {
		if _, member := s.Node(m.Node); member {
			keep = max(keep, m.KeepMillis)
		}
	}
	return keep
}

func (b *Bucket) compile() (err error) {
	b.pattern, err = regexp.Compile(b.Streams)
	return err
}

// BucketRef names the state of the leases on which a command builds.
type BucketRef struct {
	Cluster string `json:"cluster"`
	Version uint64 `json:"version"`
}

// Ref returns the name by which commands refer to b.
func (b *Bucket) Ref() BucketRef { return BucketRef{b.Cluster, b.Version} }

// changeBucket changes a copy of the record, and stores that unless the change is refused.
func (e *edit) changeBucket(cluster string, change func(*Bucket) *Refusal) []Outcome {
	if e.bucket == nil || e.bucket.Cluster != cluster {
		return singleResult(refuse(ErrStaleVersion, "the cluster no longer saves to folder %q", cluster))
	}
	b := *e.bucket
	r := change(&b)
	if r != nil {
		return singleResult(r)
	}
	wasFenced := e.Fenced()
	e.bucket = &b
	if b.Fenced != wasFenced {
		e.fenceStreams()
	}
	return singleResult(nil)
}

// changeLeases is changeBucket for a command that has looked at the leases.
func (e *edit) changeLeases(ref BucketRef, halted bool, change func(*Bucket) *Refusal) []Outcome {
	return e.changeBucket(ref.Cluster, func(b *Bucket) *Refusal {
		if b.Version != ref.Version || halted != (b.Halt != "") {
			return refuse(ErrStaleVersion, "the claim of the bucket has changed meanwhile")
		}
		b.Version++
		return change(b)
	})
}

// StartBucket turns saving on. It may correct a URL at which no lease was ever held.
type StartBucket struct {
	URL     string `json:"url"`
	Cluster string `json:"cluster"`
}

func (*StartBucket) kind() string { return "bucket.start" }

func (c *StartBucket) apply(e *edit) []Outcome {
	if e.bucket.Started() {
		return singleResult(refuse(ErrUnsafe, "the cluster saves to %s already", e.bucket.URL))
	}
	if c.URL == "" || c.Cluster == "" {
		return singleResult(refuse(ErrBadArgument, "a bucket needs a URL and a folder"))
	}
	e.bucket = &Bucket{URL: c.URL, Cluster: c.Cluster, pattern: regexp.MustCompile("")}
	return singleResult(nil)
}

// StopBucket turns saving off, and forgets what the bucket holds.
type StopBucket struct {
	Cluster string `json:"cluster"`
}

func (*StopBucket) kind() string { return "bucket.stop" }

func (c *StopBucket) apply(e *edit) []Outcome {
	if out := e.changeBucket(c.Cluster, func(*Bucket) *Refusal { return nil }); out[0].Refusal != nil {
		return out
	}
	e.bucket = nil
	e.fenceStreams()
	before := e.State
	for old := range before.Streams() {
		if old.Saved() {
			s := *old
			s.Stored = Stored{}
			s.Origin.AwaitsOffsets = false
			e.putStream(&s)
		}
	}
	for _, old := range before.deleted.all() {
		d := *old
		s := *old.Stream
		s.Stored = Stored{}
		s.Origin.AwaitsOffsets = false
		d.Stream = &s
		e.putDeleted(&d)
	}
	return singleResult(nil)
}

// RecordLease notes a lease before it is written.
type RecordLease struct {
	Ref   BucketRef `json:"ref"`
	Lease Lease     `json:"claim"`
}

func (*RecordLease) kind() string { return "bucket.record" }

func (c *RecordLease) apply(e *edit) []Outcome {
	return e.changeLeases(c.Ref, false, func(b *Bucket) *Refusal {
		if c.Lease.Serial != b.Newest().Serial+1 || c.Lease.Random == 0 {
			return refuse(ErrBadArgument, "claim %d can't follow claim %d", c.Lease.Serial, b.Newest().Serial)
		}
		b.Pending = append(slices.Clone(b.Pending[max(0, len(b.Pending)+1-pendingMax):]), c.Lease)
		return nil
	})
}

// HoldLease says that the newest lease is in the bucket, and has no rival.
type HoldLease struct {
	Ref BucketRef `json:"ref"`
	// ElapsedMillis have passed since the previous lease, by a monotonic clock.
	ElapsedMillis  int64  `json:"elapsed-ms"`
	IntervalMillis int64  `json:"interval-ms"`
	Streams        string `json:"streams,omitempty"`
}

func (*HoldLease) kind() string { return "bucket.hold" }

func (c *HoldLease) apply(e *edit) []Outcome {
	return e.changeLeases(c.Ref, false, func(b *Bucket) *Refusal {
		// An outage does not count, so that it takes nothing from the time to undo a deletion.
		b.ClockMillis += max(1, min(c.ElapsedMillis, b.FreshMillis()))
		b.IntervalMillis = c.IntervalMillis
		b.Streams = c.Streams
		if len(b.Pending) == 0 || c.IntervalMillis <= 0 || b.compile() != nil {
			return refuse(ErrBadArgument, "no claim is pending, or the interval or the pattern is invalid")
		}
		b.Held = b.Newest()
		b.Pending = nil
		return nil
	})
}

// HaltBucket stops all writes and deletions until ResumeBucket, or LiftBucketHalt if it is temporary.
type HaltBucket struct {
	Ref       BucketRef `json:"ref"`
	Why       string    `json:"why"`
	Temporary bool      `json:"temporary,omitempty" since:"6"`
	// Replaced is that of the Bucket. Such a halt supersedes any other.
	Replaced chunk.Timestamp `json:"replaced,omitempty" since:"7"`
}

func (*HaltBucket) kind() string { return "bucket.halt" }

func (c *HaltBucket) apply(e *edit) []Outcome {
	supersedes := c.Replaced != 0 && e.bucket != nil && e.bucket.Halt != ""
	return e.changeLeases(c.Ref, supersedes, func(b *Bucket) *Refusal {
		b.Halt = c.Why
		b.Replaced = c.Replaced
		b.Fenced = c.Replaced != 0 && e.Agreed() >= Release011
		b.Temporary = c.Temporary
		return nil
	})
}

// haltAfterRecovery halts because the catalog may have lost changes that the bucket reflects.
func (e *edit) haltAfterRecovery(node protocol.NodeID) {
	if e.bucket == nil {
		return
	}
	if e.bucket.Temporary {
		(&LiftBucketHalt{e.bucket.Ref()}).apply(e)
	}
	if e.bucket.Halt == "" {
		why := fmt.Sprintf("the cluster was recovered from %s, so the bucket may hold more than the cluster knows", node)
		(&HaltBucket{Ref: e.bucket.Ref(), Why: why}).apply(e)
	}
}

// LiftBucketHalt ends a temporary halt, because the held lease is back and has no rival.
type LiftBucketHalt struct {
	Ref BucketRef `json:"ref"`
}

func (*LiftBucketHalt) kind() string { return "bucket.lift" }

func (c *LiftBucketHalt) apply(e *edit) []Outcome {
	return e.changeLeases(c.Ref, true, func(b *Bucket) *Refusal {
		if !b.Temporary {
			return refuse(ErrUnsafe, "only a resume ends this halt")
		}
		b.Halt = ""
		b.Temporary = false
		return nil
	})
}

// PauseSweep keeps all objects for a while, because a restore reads them.
type PauseSweep struct {
	Cluster string `json:"cluster"`
	Millis  int64  `json:"ms"`
}

func (*PauseSweep) kind() string { return "bucket.pause" }

func (c *PauseSweep) apply(e *edit) []Outcome {
	return e.changeBucket(c.Cluster, func(b *Bucket) *Refusal {
		b.SweepAfterMillis = max(b.SweepAfterMillis, b.ClockMillis+c.Millis)
		return nil
	})
}

// ResumeBucket ends a halt.
type ResumeBucket struct {
	Ref BucketRef `json:"ref"`
	URL string    `json:"url"`
	// Serial and ClockMillis are the highest ones in the bucket's keys.
	Serial      uint64 `json:"serial"`
	ClockMillis int64  `json:"clock-ms"`
}

func (*ResumeBucket) kind() string { return "bucket.resume" }

func (c *ResumeBucket) apply(e *edit) []Outcome {
	return e.changeLeases(c.Ref, true, func(b *Bucket) *Refusal {
		b.URL = c.URL
		b.Held = Lease{Serial: max(c.Serial, b.Newest().Serial) + 1}
		b.Pending = nil
		b.Halt = ""
		b.Temporary = false
		b.Replaced = 0
		b.Fenced = false
		b.Findings = nil
		b.ClockMillis = max(b.ClockMillis, c.ClockMillis)
		return nil
	})
}

// ReportBucket records one member's settings.
type ReportBucket struct {
	Cluster string       `json:"cluster"`
	Member  BucketMember `json:"member"`
}

func (*ReportBucket) kind() string { return "bucket.report" }

func (c *ReportBucket) apply(e *edit) []Outcome {
	return e.changeBucket(c.Cluster, func(b *Bucket) *Refusal {
		b.Members = slices.DeleteFunc(slices.Clone(b.Members), func(m BucketMember) bool { return m.Node == c.Member.Node || !e.member(m.Node) })
		b.Members = append(b.Members, c.Member)
		return nil
	})
}

// NoteSweep records what a sweep has found.
type NoteSweep struct {
	Cluster  string         `json:"cluster"`
	Findings []SweepFinding `json:"findings,omitempty"`
	// WithoutRestorePoint lists the streams whose last restore point is missing. Their leaders write a new one.
	WithoutRestorePoint []chunk.Incarnation `json:"uncut,omitempty"`
}

func (*NoteSweep) kind() string { return "bucket.swept" }

func (c *NoteSweep) apply(e *edit) []Outcome {
	return e.changeBucket(c.Cluster, func(b *Bucket) *Refusal {
		b.Findings = append([]SweepFinding(nil), c.Findings[:min(len(c.Findings), FindingsMax)]...)
		for _, i := range c.WithoutRestorePoint {
			if s, r := e.modify(i); r == nil {
				s.Stored.RestorePoint.Sum = 0
				e.putStream(s)
			}
		}
		return nil
	})
}
