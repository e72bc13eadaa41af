package client

import (
	"iter"
	"slices"
	"sort"

	"github.com/millrace/millrace/wire"
)

// unsettled keeps a publisher's frames until each of their entries is confirmed or
// refused, so that they can be sent again over another connection. Publishing ids
// increase from entry to entry.
type unsettled struct {
	frames []keptFrame
	bytes  int      // of frames
	spare  [][]byte // buffers of frames that are settled
}

type keptFrame struct {
	bytes       []byte
	first, last uint64   // publishing ids
	open        int      // entries that are not settled
	settled     []uint64 // the settled ids, while the frame is only partly settled
	sent        bool     // a broker may have got it
	repeated    bool     // it was sent again
}

// spareMax bounds the buffers kept for reuse. The default window holds 100 full frames, or more if
// frames are flushed early.
const spareMax = 256

// keep adds a frame and returns a buffer for the next one.
func (u *unsettled) keep(f keptFrame) (next []byte) {
	u.frames = append(u.frames, f)
	u.bytes += len(f.bytes)
	if n := len(u.spare); n > 0 {
		next = u.spare[n-1]
		u.spare = u.spare[:n-1]
		return next
	}
	return make([]byte, 0, cap(f.bytes))
}

// settle marks ids as settled. It returns the newly settled ones, reusing the memory of ids.
func (u *unsettled) settle(ids []uint64) (fresh []uint64) {
	fresh = ids[:0]
	for len(ids) > 0 {
		i := sort.Search(len(u.frames), func(i int) bool { return u.frames[i].last >= ids[0] })
		if i == len(u.frames) || ids[0] < u.frames[i].first {
			ids = ids[1:]
			continue
		}
		f := &u.frames[i]
		n := 1
		for n < len(ids) && ids[n] >= f.first && ids[n] <= f.last {
			n++
		}
		fresh = append(fresh, f.settle(ids[:n])...)
		ids = ids[n:]
	}
	u.release()
	return fresh
}

func (f *keptFrame) settle(ids []uint64) (fresh []uint64) {
	if len(ids) == f.open && len(f.settled) == 0 {
		f.open = 0
		return ids
	}
	fresh = ids[:0]
	for _, id := range ids {
		if f.open > 0 && !slices.Contains(f.settled, id) {
			f.settled = append(f.settled, id)
			f.open--
			fresh = append(fresh, id)
		}
	}
	return fresh
}

// release drops the frames at the front that are settled.
func (u *unsettled) release() {
	n := 0
	for n < len(u.frames) && u.frames[n].open == 0 {
		u.bytes -= len(u.frames[n].bytes)
		if len(u.spare) < spareMax {
			u.spare = append(u.spare, u.frames[n].bytes)
		}
		n++
	}
	u.frames = u.frames[n:]
}

// upTo returns the publishing id up to which every entry is settled, or last if all are.
func (u *unsettled) upTo(last uint64) uint64 {
	for i := range u.frames {
		for e := range u.frames[i].entries() {
			return e.PublishingID - 1
		}
	}
	return last
}

// entries yields the unsettled entries with the frame's version.
func (f *keptFrame) entries() iter.Seq2[wire.Entry, uint16] {
	return func(yield func(wire.Entry, uint16) bool) {
		frame, err := wire.DecodePublish(f.bytes[wire.SizeSize:])
		if err != nil || f.open == 0 {
			return // err is always nil, because we encoded the frame
		}
		entries := frame.Entries()
		for e, ok := entries.Next(); ok; e, ok = entries.Next() {
			if !slices.Contains(f.settled, e.PublishingID) && !yield(e, frame.Version) {
				return
			}
		}
	}
}

// resend encodes the unsettled entries as new frames for out's publisher. Unless all is set, it
// skips the frames that were already sent. repeated counts the entries that are resent for the
// first time.
func (u *unsettled) resend(out framer, all bool) (frames []byte, repeated int, err error) {
	out.emit = func(frame []byte, _ int) ([]byte, error) {
		frames = append(frames, frame...)
		return frame, nil
	}
	for i := range u.frames {
		f := &u.frames[i]
		if f.sent && !all {
			continue
		}
		if f.sent && !f.repeated {
			f.repeated = true
			repeated += f.open
		}
		f.sent = true
		for e, version := range f.entries() {
			if err := out.addEntry(version, &e); err != nil {
				return nil, repeated, err
			}
		}
	}
	return frames, repeated, out.flush()
}
