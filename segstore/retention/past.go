package retention

import (
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// This file applies a policy to the messages that have left a log for a bucket. They are deleted in whole
// parts. A part is one object in the bucket, with a run of chunks.
//
//	stream   First                   Last
//	           ├───────── Past ────────┼────────── log ──────────▶
//	parts      ├───────┼───────┼─────────┼───────┤
//	      Saved.First                        Saved.Next

// Mark is a place between two chunks of a saved stream.
type Mark struct {
	Offset chunk.Offset
	// Time is not below the timestamp of the chunk before it.
	Time chunk.Timestamp
	// Bytes and Messages are running totals. Only their differences have a meaning.
	Bytes, Messages uint64
}

// Saved says what a bucket holds of a stream. Its marks have no time.
type Saved struct {
	// The stream begins at First, and its parts end at Next.
	First, Next Mark
	// RestBytes are known to follow Next.
	RestBytes uint64
	// Firm means that the log may drop what the parts hold: saving is not halted, and the cluster
	// has recently checked that it is the only writer.
	Firm bool
	// LacksBelow is the end of the newest range that the parts lack. A log that starts earlier drops
	// nothing, because it may have the last copy.
	LacksBelow chunk.Offset
}

// MayEvict reports whether saved messages may leave a log. They stay until the catalog has recorded the
// expired ones, because their totals are counted from the local segments.
func (s *Saved) MayEvict(start, expired chunk.Offset) bool {
	return s.Firm && start >= s.LacksBelow && expired <= s.First.Offset
}

// LocalFloor returns the offset below which the local limits may delete from a log. next follows
// the last committed message. That message stays, so finding the stream's end needs no request to the
// bucket. LocalFloor returns 0 unless MayEvict holds.
func (s *Saved) LocalFloor(start, next, expired chunk.Offset) chunk.Offset {
	if next == 0 || !s.MayEvict(start, expired) {
		return 0
	}
	return min(s.Next.Offset, next-1)
}

// Past describes the messages before a log's start.
type Past struct {
	// Last is at the log's start. Its Bytes are too low by the size of the local messages that
	// Saved does not count yet.
	First, Last Mark
	// EndBytes is not above the running total at the stream's end.
	EndBytes uint64

	Policy Policy
	Now    chunk.Timestamp
}

// PastOf describes the messages before a log, without a policy. gapOffsets counts their offsets without a message.
func PastOf(saved *Saved, start chunk.Offset, gapOffsets uint64, segments []manifest.Summary) *Past {
	p := &Past{First: saved.First, Last: Mark{Offset: start}}
	var local, unsaved uint64
	for i := range segments {
		s := &segments[i]
		local += uint64(s.UserBytes)
		if s.BaseOffset >= saved.Next.Offset {
			unsaved += uint64(s.UserBytes)
		}
		if p.Last.Time == 0 && s.UserChunks > 0 {
			p.Last.Time = s.FirstTimestamp
		}
	}
	offsets := uint64(start - p.First.Offset)
	p.EndBytes = max(saved.Next.Bytes+max(unsaved, saved.RestBytes), p.First.Bytes+local)
	p.Last.Bytes = p.EndBytes - local
	p.Last.Messages = p.First.Messages + offsets - min(gapOffsets, offsets)
	return p
}

// Passes reports whether a search goes beyond the part between two marks. Once it is false, it is false for all later parts.
type Passes func(before, after Mark) bool

// Search returns the end of the last part after from that passes, or from. It stops at an offset.
type Search func(from Mark, below chunk.Offset, passes Passes) (Mark, error)

// Expiry returns where the limits want the stream to begin, and why. It ignores the policy's Trim and Floor.
func (p *Past) Expiry(search Search) (first Mark, why Decision, err error) {
	why = p.judge(p.Last, p.Last)
	if why != Stays {
		return p.Last, why, nil
	}
	if p.judge(p.First, Mark{Offset: p.First.Offset + 1}) == Stays { // not even a message of any age would go
		return p.First, Stays, nil
	}
	first, err = p.search(search, func(before, after Mark) bool {
		decision := p.judge(before, after)
		if decision != Stays {
			why = decision
		}
		return decision != Stays
	})
	return first, why, err
}

// Trimmed returns where the stream begins after a trim that keeps every message from an offset or a time on.
func (p *Past) Trimmed(at Mark, search Search) (Mark, error) {
	passes := func(_, after Mark) bool { return after.Offset <= at.Offset && after.Time < at.Time }
	switch {
	case passes(p.First, p.Last):
		return p.Last, nil
	case at.Offset <= p.First.Offset:
		return p.First, nil
	}
	return p.search(search, passes)
}

func (p *Past) search(search Search, passes Passes) (Mark, error) {
	found, err := search(p.First, p.Last.Offset, func(before, after Mark) bool {
		return before.Offset < p.Last.Offset && passes(before, p.clip(after))
	})
	return p.clip(found), err
}

// clip ends the part that reaches into the log at the log's start.
func (p *Past) clip(m Mark) Mark {
	if m.Offset < p.Last.Offset {
		return m
	}
	last := p.Last
	last.Time = min(last.Time, m.Time)
	return last
}

// A bucket does not count chunks, so their heads are taken to be 1/headsShare of a floor. That is enough for chunks of 1.5 KB.
const headsShare = 32

// judge applies the limits of age and size to one part. A mirror keeps what its source still
// has, unless the limit is a cap.
func (p *Past) judge(before, after Mark) Decision {
	source := p.Policy.Source
	spared := source != nil && after.Offset > source.First
	bytes := p.EndBytes - min(before.Bytes, p.EndBytes)
	tooMuch := bytes > uint64(p.Policy.BytesMax)
	if p.Policy.AtLeast {
		tooMuch = tooMuch && p.Policy.reachesFloor(int64(p.EndBytes-min(after.Bytes, p.EndBytes)), p.Policy.BytesMax/headsShare)
	}
	switch {
	case p.Policy.TooOld(after.Time, p.Now) && (!spared || source.AgeCap):
		return TooOld
	case p.Policy.BytesMax > 0 && tooMuch && (!spared || source.BytesCap):
		return TooMuch
	}
	return Stays
}

// UnitBetween describes the messages between two marks.
func UnitBetween(from, to Mark, why Decision, hold Hold) Unit {
	return Unit{
		FirstOffset: from.Offset, NextOffset: to.Offset, LastTimestamp: to.Time, Verdict: why, Hold: hold, InBucket: true,
		Records: to.Messages - min(from.Messages, to.Messages), UserBytes: int64(to.Bytes - min(from.Bytes, to.Bytes)),
	}
}
