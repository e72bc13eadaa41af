package socket

import "github.com/millrace/millrace/broker/admission"

// TurnBytes is how much one consumer may send before the next has its turn. One chunk or message always fits.
const TurnBytes = 64 << 10

// Round lets a connection's ready consumers take turns to add to the output of its next write, up to about bytesMax.
// more is true if the round filled up before they were done.
//
// serveNext gives a consumer its turn, and returns it with the bytes of work that it was, or nil if none is ready. All wait
// while one waits for memory, so favour must give that one the next turn.
func (w *Writer) Round[C any](bytesMax int, serveNext func(roundLeft int) (*C, int, error), favour func(*C)) (more bool, _ error) {
	before := len(w.Buf)
	for left := w.RoundBytes(bytesMax); left > 0 && !w.Full(); {
		consumer, work, err := serveNext(left)
		if err != nil {
			return false, err
		}
		if consumer == nil {
			w.Release() // the consumer that waited may have ended
			return false, nil
		}
		if starved := w.EndTurn(); starved {
			favour(consumer)
			delivered := len(w.Buf) > before
			if delivered { // writing that may block, and memory that is granted meanwhile would be of no use to anyone
				w.Release()
			}
			return delivered, nil
		}
		left -= work
		if left > 0 && !w.grow(TurnBytes) {
			break
		}
	}
	return true, nil
}

// RoundBytes returns how much to deliver before the next Flush, given the setting for that.
func (w *Writer) RoundBytes(setting int) int {
	if w.Tight() {
		return min(setting, admission.TightBytes)
	}
	return setting
}

// grow counts a turn's bytes against the budget in advance. It is called before a turn that may add this many
// bytes to the round. It returns false if the round should end instead. Flush alone would count too late: many
// writers could gather large rounds at once, and none would find the budget tight. A small round is not
// counted yet, so that live deliveries don't touch the shared counter.
func (w *Writer) grow(bytes int) bool {
	gathered := w.size - w.covered + len(w.Buf) - w.begun
	if gathered < admission.TightBytes {
		return true
	}
	if w.Tight() {
		return false
	}
	w.account.Hold(admission.Answered, gathered+bytes)
	return true
}
