package catalog

import (
	"regexp"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// In a take-over, an empty cluster continues the bucket folder of a lost one. It adopts the saved streams
// under their incarnations, so their parts become its history without a copy. bucket/FORMAT.md has the steps.
//
// Example: a cluster is lost at 12:00, its folder is complete up to 11:59, and a new cluster takes over at 12:30.
//
//  1. BeginTakeOver records the folder, and the Outage from 11:59 to 12:30. The new cluster's lease gets a higher serial
//     than the old one's, so the old cluster halts its uploads if it returns.
//  2. Each stream is created through adopt. If orders has parts up to offset 900 and a restore point up to 950, the
//     parts stay in the bucket, and only the newest messages are copied to the disks.
//  3. FinishTakeOver allows uploads and sweeps. An earlier sweep would take the streams that are not adopted yet for
//     deleted, and remove their parts.

// UnfinishedTakeOver says why a cluster saves nothing while Bucket.TakingOver is set.
const UnfinishedTakeOver = "a take-over has not finished; if millrace restore --take-over has stopped, run it again, or give up with millrace bucket off"

// Outage is the time for which a folder may lack changes, because its cluster was lost.
type Outage struct {
	// From is the time up to which the folder was complete, and To the time at which a take-over began.
	From chunk.Timestamp `json:"from"`
	To   chunk.Timestamp `json:"to"`
}

// Contains reports whether the folder may lack changes up to a time.
func (o Outage) Contains(t chunk.Timestamp) bool { return o.From < t && t <= o.To }

// outagesMax bounds Bucket.Outages.
const outagesMax = 32

// boundOutages merges the oldest outages, so that no time inside one is ever taken for complete.
func boundOutages(list []Outage) []Outage {
	list = slices.Clone(list)
	for ; len(list) > outagesMax; list = list[1:] {
		list[1] = Outage{From: min(list[0].From, list[1].From), To: max(list[0].To, list[1].To)}
	}
	return list
}

// WhyNotSaving returns why the cluster writes no messages to its folder, or "".
func (b *Bucket) WhyNotSaving() string {
	if b.TakingOver {
		return UnfinishedTakeOver
	}
	return b.Halt
}

// CopiedNext returns the offset below which the bucket may have chunks from another log. Their LSNs and
// digests say nothing about this one.
func (o *Origin) CopiedNext() chunk.Offset { return max(o.FirstOffset, o.AdoptedNext) }

// CanTakeOver returns an ErrUnsafe unless the cluster is empty, or is taking this folder over already.
func (s *State) CanTakeOver(folder string) error { return s.canTakeOver(folder, false) }

// CanTakeOverOnceEmpty is CanTakeOver for a caller that will first delete the cluster's streams.
func (s *State) CanTakeOverOnceEmpty(folder string) error { return s.canTakeOver(folder, true) }

func (s *State) canTakeOver(folder string, besideStreams bool) error {
	switch b := s.bucket; {
	case b != nil && b.TakingOver && b.Cluster == folder:
		return nil
	case b != nil && b.TakingOver:
		return refuse(ErrUnsafe, "the cluster is taking over the folder %s; finish that, or give up with millrace bucket off", b.Cluster)
	case b != nil && b.Cluster == folder:
		return refuse(ErrUnsafe, "the folder %s is this cluster's own", folder)
	}
	for stream := range s.Streams() {
		if !besideStreams || stream.Stored.First < stream.Stored.Next {
			return refuse(ErrUnsafe, "a take-over needs a cluster without streams, and this one has %q in %q", stream.Name, stream.VHost)
		}
	}
	for _, d := range s.deleted.all() {
		if stored := &d.Stream.Stored; stored.First < stored.Next {
			return refuse(ErrUnsafe, "the deleted stream %q needs the cluster's own folder; purge it first", d.Stream.Name)
		}
	}
	return nil
}

// BeginTakeOver makes another cluster's folder that of this one. A repetition ends a halt.
type BeginTakeOver struct {
	URL     string `json:"url"`
	Cluster string `json:"cluster"`
	// Serial is the highest one of the folder's leases.
	Serial uint64 `json:"serial"`
	// Outages are those of the folder's last lease, and the one that this take-over ends.
	Outages []Outage `json:"outages,omitempty" since:"7"`
}

func (*BeginTakeOver) kind() string { return "bucket.take" }

func (c *BeginTakeOver) apply(e *edit) []Outcome {
	if err := e.CanTakeOver(c.Cluster); err != nil {
		return singleResult(refusalOf(err))
	}
	switch b := e.bucket; {
	case c.URL == "" || c.Cluster == "":
		return singleResult(refuse(ErrBadArgument, "a bucket needs a URL and a folder"))
	case b == nil:
	case b.TakingOver && b.Halt == "":
		return singleResult(nil)
	case b.TakingOver:
		e.bucket = new(*b)
		e.bucket.Outages = boundOutages(c.Outages)
		return (&ResumeBucket{Ref: b.Ref(), URL: c.URL, Serial: c.Serial}).apply(e)
	default:
		(&StopBucket{Cluster: b.Cluster}).apply(e)
	}
	e.bucket = &Bucket{URL: c.URL, Cluster: c.Cluster, Held: Lease{Serial: c.Serial + 1}, TakingOver: true, Outages: boundOutages(c.Outages), pattern: regexp.MustCompile("")}
	return singleResult(nil)
}

// takingOver reports whether a take-over has begun and not finished.
func (s *State) takingOver() bool { return s.bucket != nil && s.bucket.TakingOver }

// adopt gives a new stream the history that the folder has of its incarnation. Its timeline forks, because
// running consumers may have read more than the folder has.
func (e *edit) adopt(s *Stream, stored Stored) *Refusal {
	inOrder := stored.First <= s.Origin.FirstOffset && s.Origin.FirstOffset <= stored.Next && stored.Next <= s.Origin.AdoptedNext
	switch {
	case !e.takingOver() || e.bucket.Held.Random == 0 || e.bucket.Halt != "":
		return refuse(ErrUnsafe, "stream %q can be adopted only in a take-over that holds the folder's claim", s.Name)
	case !inOrder || !s.Restoring() || stored.Since <= stored.RestorePoint.Epoch:
		return refuse(ErrBadArgument, "stream %q needs an origin, a new epoch, and offsets in order", s.Name)
	}
	s.Epoch = stored.Since
	s.Stored = stored
	s.Origin.Adopted = true
	e.fork(s)
	return nil
}

// FinishTakeOver lets the cluster write and sweep its new folder.
type FinishTakeOver struct {
	Cluster string `json:"cluster"`
	// Streams counts the streams to adopt. The sweep would take a missing one for deleted.
	Streams int `json:"streams"`
	// ClockMillis is the highest one in the folder's keys.
	ClockMillis int64 `json:"clock-ms"`
}

func (*FinishTakeOver) kind() string { return "bucket.taken" }

func (c *FinishTakeOver) apply(e *edit) []Outcome {
	return e.changeBucket(c.Cluster, func(b *Bucket) *Refusal {
		if !b.TakingOver {
			return nil
		}
		adopted := 0
		for s := range e.Streams() {
			if s.Origin.Adopted && !s.Restoring() {
				adopted++
			}
		}
		switch {
		case b.Halt != "":
			return refuse(ErrUnsafe, "%s", b.Halt)
		case adopted < c.Streams:
			return refuse(ErrUnsafe, "the take-over has only %d of %d streams; run it again", adopted, c.Streams)
		}
		b.TakingOver = false
		b.ClockMillis = max(b.ClockMillis, c.ClockMillis+1)
		return nil
	})
}
