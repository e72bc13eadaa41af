package tracking

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
)

// Outcome says how an offset commit changed the offset of a consumer name.
type Outcome uint8

const (
	// Same: the reference has this value already; only its time moves.
	Same Outcome = iota
	// Forward: the value waits to be written, when the Pacer allows.
	Forward
	// Back: the offset decreased and must be written at once (rule F6 in
	// replication/PROTOCOL.md). If it were lost, the consumer would skip messages.
	Back
)

// Pending holds each reference's latest update that is not in this log yet. A leader holds its own
// updates, and a follower holds those that the leader sent it (F5). A replica keeps one Pending for
// its whole life, so a deposed leader's updates remain under their old epoch. Use NewPending.
type Pending struct {
	// updates are in the order of (epoch, version).
	updates *table[update]
	most    int
	epoch   chunk.Epoch // a leader's own; 0 when not leading
	version uint64      // the last one given out in that epoch
	// bytes estimates what the updates take in a payload.
	bytes int
	// These sum the fields of the updates that set metadata.
	metadataBytes, largeGrowth int
	dropped                    uint64
	uses                       map[string]unwrittenUse // only a leader's
}

// update is an entry's value in Pending. The entry's key is the epoch (major) and the version
// (minor), which counts the stores of that epoch's leader.
type update struct {
	offset chunk.Offset
	time   chunk.Timestamp
	forget bool
	// setsMetadata says that metadata replaces that of the name, even if it is empty.
	setsMetadata bool
	largeGrowth  uint16 // see MetadataFits
	metadata     string
}

// metadataLength is an upper bound on what the metadata adds to the update's item.
func (u *update) metadataLength() int {
	if !u.setsMetadata {
		return 0
	}
	return metadataOverhead + len(u.metadata)
}

// NewPending returns an empty set. A follower's drops the oldest update beyond caps.Offsets references, so a leader
// must write its own when it has more; see Overfull.
func NewPending(caps Caps) *Pending {
	return &Pending{updates: newTable[update](), most: caps.orDefault().Offsets, uses: map[string]unwrittenUse{}}
}

// Lead empties the set and starts to count the versions of a leader's epoch.
func (p *Pending) Lead(epoch chunk.Epoch) {
	p.Clear()
	clear(p.uses)
	p.epoch = epoch
	p.version = 0
}

// Len returns the number of updates.
func (p *Pending) Len() int { return p.updates.len() }

// Overfull reports whether there are more updates than a follower can hold.
func (p *Pending) Overfull() bool { return p.Len() > p.most }

// Bytes estimates the size of the updates in a trailer or delta.
func (p *Pending) Bytes() int { return p.bytes }

// Dropped counts the updates that were evicted because the set was full.
func (p *Pending) Dropped() uint64 { return p.dropped }

// Version returns the newest version of the leader's epoch, for a later AppendSince.
func (p *Pending) Version() uint64 { return p.version }

// Skip raises the version without recording an update. The leader calls it when a client stores an
// unchanged value, so that the followers still learn that a store has happened.
func (p *Pending) Skip() { p.version++ }

// Lookup returns a reference's pending update.
func (p *Pending) Lookup(ref []byte) (Update, bool) {
	e := p.updates.find(ref)
	if e == nil {
		return Update{}, false
	}
	return updateOf(e), true
}

// Current returns a reference's pending offset, or else its offset in s.
func (p *Pending) Current(s *State, ref []byte) (chunk.Offset, bool) {
	return value(p.find(s, ref))
}

// Store takes a client's store on the leader.
func (p *Pending) Store(s *State, ref []byte, offset chunk.Offset, now chunk.Timestamp) Outcome {
	e, known := p.find(s, ref)
	current, has := value(e, known)
	if has && e != nil && s.live(e.ref) == nil {
		p.noteUse(e.ref, e.value.time) // the log will have only the time of its chunk
	}
	if has && current == offset {
		if e != nil {
			e.value.time = max(e.value.time, now)
		} else {
			p.noteUse(known.ref, now)
		}
		s.Refresh(ref, now)
		return Same
	}
	p.put(e, known, ref, update{offset: offset, time: now})
	if has && offset < current {
		return Back
	}
	return Forward
}

// Forget takes an operator's deletion on the leader; it tells whether the
// reference had an offset.
func (p *Pending) Forget(s *State, ref []byte, now chunk.Timestamp) bool {
	e, known := p.find(s, ref)
	if _, has := value(e, known); !has {
		return false
	}
	p.put(e, known, ref, update{forget: true, time: now})
	delete(p.uses, string(ref))
	return true
}

// find returns a reference's pending update, or else its entry in s.
func (p *Pending) find(s *State, ref []byte) (*entry[update], *entry[stored]) {
	if e := p.updates.find(ref); e != nil {
		return e, nil
	}
	return nil, s.offsets.find(ref)
}

// value extracts the offset from the results of find.
func value(e *entry[update], known *entry[stored]) (offset chunk.Offset, has bool) {
	switch {
	case e != nil:
		return e.value.offset, !e.value.forget
	case known != nil:
		return known.value.offset, !known.value.forgotten
	}
	return 0, false
}

// put records a reference's newest update. It reuses the state's string for the reference, so that the steady state
// allocates nothing.
func (p *Pending) put(e *entry[update], known *entry[stored], ref []byte, u update) {
	p.version++
	switch {
	case e != nil:
		p.count(e, -1)
		p.updates.move(e, uint64(p.epoch), p.version)
	case known != nil:
		e = p.updates.add(known.ref, uint64(p.epoch), p.version)
	default:
		e = p.updates.add(string(ref), uint64(p.epoch), p.version)
	}
	e.value = u
	p.count(e, +1)
}

// count adds an update to the sums, or subtracts it if sign is -1. It estimates 2 bytes for the version's step.
func (p *Pending) count(e *entry[update], sign int) {
	metadata := e.value.metadataLength()
	p.bytes += sign * (2 + len(e.ref) + 2 + uvarintLength(uint64(e.value.offset)) + metadata)
	p.metadataBytes += sign * metadata
	p.largeGrowth += sign * int(e.value.largeGrowth)
}

func updateOf(e *entry[update]) Update {
	return Update{
		Ref: e.ref, Offset: e.value.offset, Forget: e.value.forget, Time: e.value.time,
		Epoch: chunk.Epoch(e.major), Version: e.minor, HasMetadata: e.value.setsMetadata, Metadata: e.value.metadata,
	}
}

func (p *Pending) remove(e *entry[update]) {
	p.count(e, -1)
	p.updates.remove(e)
}

func (p *Pending) trim() {
	for p.updates.len() > p.most {
		p.remove(p.updates.front())
		p.dropped++
	}
}

// Clear drops every update. Call it when a snapshot includes them or a new session replaces them.
func (p *Pending) Clear() {
	p.updates.clear()
	p.bytes = 0
	p.metadataBytes = 0
	p.largeGrowth = 0
}

// Take moves as many updates as fit into bytesMax to dst, oldest first. They are lost unless the
// caller writes them into a chunk.
func (p *Pending) Take(dst []Update, bytesMax int) []Update {
	if p.updates.refBytes+p.metadataBytes+p.updates.len()*UpdateLengthMax(0) <= bytesMax {
		for e := p.updates.front(); e != nil; e = p.updates.after(e) {
			dst = append(dst, updateOf(e))
		}
		p.Clear() // cheaper than removing them one by one
		return dst
	}
	for e := p.updates.front(); e != nil; e = p.updates.front() {
		bytesMax -= UpdateLengthMax(len(e.ref)) + e.value.metadataLength()
		if bytesMax < 0 {
			break
		}
		dst = append(dst, updateOf(e))
		p.remove(e)
	}
	return dst
}

// TakeNamed is Take for the updates of some references, in any order. It returns the references that it has not reached.
// Older updates of other references stay, so versions need not rise from one chunk to the next.
func (p *Pending) TakeNamed(dst []Update, refs []string, bytesMax int) (_ []Update, rest []string) {
	for i, ref := range refs {
		e := p.updates.byRef[ref]
		if e == nil {
			continue
		}
		bytesMax -= UpdateLengthMax(len(ref)) + e.value.metadataLength()
		if bytesMax < 0 {
			return dst, refs[i:]
		}
		dst = append(dst, updateOf(e))
		p.remove(e)
	}
	return dst, nil
}

// AppendSince appends the leader's own updates after version, oldest first. The leader uses it to
// find the updates that its followers lack.
func (p *Pending) AppendSince(dst []Update, version uint64) []Update {
	e := p.updates.back()
	if e == nil || chunk.Epoch(e.major) != p.epoch || e.minor <= version {
		return dst
	}
	for e.prev != &p.updates.root && chunk.Epoch(e.prev.major) == p.epoch && e.prev.minor > version {
		e = e.prev
	}
	return p.appendFrom(dst, e)
}

// appendFrom appends the updates from e on that other replicas may hold; see Set.
func (p *Pending) appendFrom(dst []Update, e *entry[update]) []Update {
	for ; e != nil; e = p.updates.after(e) {
		if !e.value.setsMetadata {
			dst = append(dst, updateOf(e))
		}
	}
	return dst
}

// Append appends the updates by (epoch, version), for an election report or a session's first
// frame.
func (p *Pending) Append(dst []Update) []Update { return p.appendFrom(dst, p.updates.front()) }

// Add merges an update from any epoch. For each reference the highest (epoch, version) wins,
// whichever offset is larger (F5).
func (p *Pending) Add(u Update) {
	e := p.updates.byRef[u.Ref]
	if e == nil {
		e = p.updates.add(strings.Clone(u.Ref), uint64(u.Epoch), u.Version)
	} else {
		if !newer(u.Epoch, u.Version, e) {
			return
		}
		p.count(e, -1)
		p.updates.move(e, uint64(u.Epoch), u.Version)
	}
	e.value = update{offset: u.Offset, time: u.Time, forget: u.Forget}
	p.count(e, +1)
	p.trim()
}

// Merge calls Add for each update.
func (p *Pending) Merge(updates []Update) {
	for i := range updates {
		p.Add(updates[i])
	}
}

// Lacks reports whether one of the updates is newer than what this set holds, and than what a log
// with the state s and the tail holds.
func (p *Pending) Lacks(s *State, tail chunk.Tail, updates []Update) bool {
	return slices.ContainsFunc(updates, func(u Update) bool {
		own := p.updates.byRef[u.Ref]
		return (own == nil || newer(u.Epoch, u.Version, own)) &&
			survivesElection(s, tail, &entry[update]{ref: u.Ref, major: uint64(u.Epoch), minor: u.Version})
	})
}

func newer(epoch chunk.Epoch, version uint64, than *entry[update]) bool {
	if uint64(epoch) != than.major {
		return uint64(epoch) > than.major
	}
	return version > than.minor
}

// Observe drops a follower's updates that a new chunk supersedes (F5). These are all updates of
// earlier epochs, and each update for which the chunk has the same or a later version. State.Apply
// must have accepted the payload.
func (p *Pending) Observe(h *chunk.Header, payload []byte) {
	for e := p.updates.front(); e != nil && chunk.Epoch(e.major) < h.Epoch; e = p.updates.front() {
		p.remove(e)
	}
	if p.Len() == 0 || len(payload) == 0 {
		return
	}
	if h.Type == chunk.Snapshot {
		for it := PartItemsIn(h, payload); it.Next(); {
			if i := it.Item(); !i.Publisher && i.Stored.Epoch == h.Epoch {
				p.cover(i.Ref, h.Epoch, i.Stored.Version)
			}
		}
		return
	}
	for it := ItemsIn(payload); it.Next(); {
		if i := it.Item(); !i.Publisher {
			p.cover(i.Ref, h.Epoch, i.Version)
		}
	}
}

func (p *Pending) cover(ref []byte, epoch chunk.Epoch, version uint64) {
	if e := p.updates.find(ref); e != nil && chunk.Epoch(e.major) == epoch && e.minor <= version {
		p.remove(e)
	}
}

// ForBarrier empties the set and returns the updates that a new leader writes into its first chunk,
// the barrier. These are the updates from epochs after the tail's, and those from the tail's epoch
// that s lacks. If they exceed one chunk, the oldest are dropped.
func (p *Pending) ForBarrier(s *State, tail chunk.Tail) []Update {
	var out []Update
	capacity := chunk.TrailerLengthMax
	for e := p.updates.back(); e != nil; e = p.updates.back() {
		if !e.value.setsMetadata && survivesElection(s, tail, e) {
			capacity -= UpdateLengthMax(len(e.ref))
			if capacity >= 0 {
				out = append(out, updateOf(e))
			} else {
				p.dropped++
			}
		}
		p.remove(e)
	}
	return out
}

// survivesElection reports whether a new leader must write an update that it holds, or that another
// replica has reported (F5). tail is the last chunk of the leader's log, and s is that log's state.
//
// Writing every update would be wrong, because a replica that lagged may report one that the log
// has superseded. The update's epoch decides:
//
//   - After the tail's epoch: it survives. That epoch's leader sent the update to a replica, but
//     none of its chunks reached this log. So the update is newer than all that the log has.
//   - The tail's epoch: it survives unless s has the same or a later version of the reference. A
//     deletion counts too, because s keeps a tombstone for it until the next epoch begins.
//   - Before the tail's epoch: it is dropped. A later leader has written its barrier, so the update
//     was either written then or lost. s can't tell whether it is outdated: a reference that s
//     lacks may have been deleted since, and the update would bring it back.
func survivesElection(s *State, tail chunk.Tail, e *entry[update]) bool {
	if epoch := chunk.Epoch(e.major); epoch != tail.Epoch {
		return epoch > tail.Epoch
	}
	logged := s.offsets.byRef[e.ref]
	return logged == nil || logged.before(&entry[stored]{ref: e.ref, major: e.major, minor: e.minor})
}

// EncodeUpdates appends updates in the format of links and election reports. It leaves out the
// oldest ones, at the front, to stay within bytesMax.
//
//	+-------+-----+-----------+-------+---------+--------+------+
//	| 0 | 1 | len | reference | epoch | version | offset | time |  …
//	+-------+-----+-----------+-------+---------+--------+------+
//
// where 1 says forgotten, numbers are uvarints and the time is zigzag.
func EncodeUpdates(dst []byte, updates []Update, bytesMax int) []byte {
	from := len(updates)
	for n := 0; from > 0; from-- {
		n += encodedLength(&updates[from-1])
		if n > bytesMax {
			break
		}
	}
	for i := range updates[from:] {
		u := &updates[from+i]
		dst = appendRef(append(dst, flag(u.Forget, 1)), u.Ref)
		dst = binary.AppendUvarint(dst, uint64(u.Epoch))
		dst = binary.AppendUvarint(dst, u.Version)
		dst = binary.AppendUvarint(dst, uint64(u.Offset))
		dst = binary.AppendUvarint(dst, zigzag(int64(u.Time)))
	}
	return dst
}

// UpdatesWithin returns how many of the first updates EncodeUpdates can fit into bytesMax.
func UpdatesWithin(updates []Update, bytesMax int) int {
	for i := range updates {
		bytesMax -= encodedLength(&updates[i])
		if bytesMax < 0 {
			return i
		}
	}
	return len(updates)
}

func encodedLength(u *Update) int {
	return 2 + len(u.Ref) + uvarintLength(uint64(u.Epoch)) + uvarintLength(u.Version) +
		uvarintLength(uint64(u.Offset)) + uvarintLength(zigzag(int64(u.Time)))
}

func zigzag(v int64) uint64 { return uint64(v)<<1 ^ uint64(v>>63) }

// DecodeUpdates decodes the output of EncodeUpdates and copies the references. It returns
// ErrMalformed for bad input or if the count exceeds most.
func DecodeUpdates(dst []Update, b []byte, most int) ([]Update, error) {
	r := &reader{b: b}
	for n := 0; !r.done(); n++ {
		if n == most {
			return dst, malformed("more than %d updates", most)
		}
		forget := r.byte()
		ref := r.ref()
		u := Update{Ref: string(ref), Forget: forget == 1}
		u.Epoch = chunk.Epoch(r.uvarint())
		u.Version = r.uvarint()
		u.Offset = chunk.Offset(r.uvarint())
		u.Time = chunk.Timestamp(r.varint())
		if r.failed || forget > 1 {
			return dst, malformed("update %d does not decode", n)
		}
		dst = append(dst, u)
	}
	return dst, nil
}
