package kafka

import (
	"slices"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/wire/kafka"
)

const (
	// recordBytes is about the most that a record adds to its stored message, with the header of a new batch.
	recordBytes = 96
	// sendBytes is how much of a large answer counts as one step of the client's progress.
	sendBytes = 256 << 10
)

// records holds the record batches of one answer, within the node's memory budget.
//
// A small answer needs no reservation. One that outgrows that reserves fetchBytesMax, and ends if it can't have them
// at once. So under pressure consumers get smaller answers, and none waits for memory while it holds some. A first
// record that does not fit is reserved together with its chunk, and travels alone.
type records struct {
	kafka.Builder
	budget  *admission.Budget
	account *admission.Account
	claim   *admission.Claim
	large   *[]byte // the reserved buffer, or nil

	answerEnd, partitionEnd int  // the lengths of Buf that the client allows
	full                    bool // no partition may add more
	oversized               bool // the reservation of a cursor's turn covers the only record
}

func newRecords(c *broker.Client) *records {
	return &records{budget: c.Config().Memory, account: c.Account(), claim: c.Account().ClaimForAnswers(make(chan struct{}, 1))}
}

// limit sets the size of the answer, and how much the next partition may add.
func (r *records) limit(answerBytes, partitionBytes int) {
	r.answerEnd = answerBytes
	r.partitionEnd = len(r.Buf) + partitionBytes
}

// makeRoom reports whether a message may be added. The client's limits don't hold for the first one, or it could never pass that.
func (r *records) makeRoom(message []byte, c *cursor.Cursor, t *cursor.Turn) bool {
	size := len(r.Buf) + len(message) + recordBytes
	switch {
	case len(r.Buf) == 0 && r.grow(size):
		return true
	case len(r.Buf) == 0:
		r.oversized = c.Reserve(t, size)
		r.full = r.oversized
		return r.oversized
	case r.full || size > r.partitionEnd:
		return false
	}
	r.full = size > r.answerEnd || !r.grow(size)
	return !r.full
}

// grow reports whether Buf may reach a size. It moves Buf into reserved memory once that size needs it.
func (r *records) grow(size int) bool {
	switch {
	case r.large != nil, size > fetchBytesMax:
		return size <= fetchBytesMax
	case !r.account.Large(size):
		if r.Buf == nil {
			r.Buf = socket.TakeOutput()
		}
		return true
	case !r.claim.Reserve(nil, fetchBytesMax):
		r.claim.Release()
		return false
	}
	small := r.Buf
	r.large = takeBuffer(fetchBytesMax)
	r.Buf = append(*r.large, small...)
	socket.RecycleOutput(small[:0])
	return true
}

// hold counts the records while the fetch waits for more. It returns false if the node needs their memory.
func (r *records) hold() bool {
	switch {
	case len(r.Buf) == 0:
		return true
	case r.large != nil || r.oversized:
		r.claim.Progress()
		return r.budget.Waiting() == 0
	case r.account.Tight():
		return false
	}
	r.account.Hold(admission.Answered, len(r.Buf))
	return true
}

func (r *records) release() {
	if r.large == nil {
		r.Buf = socket.RecycleOutput(r.Buf[:0])
	} else {
		giveBuffer(r.large)
		r.large = nil
		r.Buf = nil
		r.claim.Release()
	}
	r.full = false
	r.oversized = false
}

// send adds a piece to the output without copying it.
func (r *records) send(w *socket.Writer, p piece) error {
	data := r.Buf[p.from:p.to]
	if r.large == nil && !w.Reserved() {
		if w.Refer(data); w.Full() {
			return w.Flush()
		}
		return nil
	}
	for part := range slices.Chunk(data, sendBytes) {
		if err := w.Send(part); err != nil {
			return err
		}
		r.claim.Progress()
	}
	return nil
}
