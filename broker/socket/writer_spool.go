package socket

import (
	"time"

	"github.com/millrace/millrace/internal/wait"
)

// This file keeps slow clients from holding the memory that other clients wait for.
//
// A frame that has begun must be finished, and a slow client may need minutes for that. Unless the frame
// is a section of a segment, its bytes are in reserved memory: a converted or relayed chunk, a large
// message, or the answer to a Fetch. So a hundred slow clients could stop all large deliveries of a node.
//
// Dropping the bytes and making them again would not do. Retention may have deleted their source by then,
// another node or the bucket may not answer, and each piece would cost a whole conversion. Instead, a
// write that blocks while such memory is scarce moves its rest to the Spool, and returns:
//
//	Admit ─▶ Send, Flush ─▶ the socket is full ─▶ Spool ─▶ the caller frees its memory ─▶ Drain
//
// All output then follows into the Spool until Drain, which keeps it in order. Under TLS the Spool gets
// the encrypted records. If the Spool refuses, the write keeps its memory and waits for the client.

const (
	// spoolAfter is how long a write may block before it gives up scarce memory.
	spoolAfter = 10 * time.Millisecond
	// scarceCheckEvery is how often a blocked write looks whether its memory has become scarce.
	scarceCheckEvery = 100 * time.Millisecond
)

// Drain sends what has gone to the Spool. Call it after each round's last Flush, once the data that Send
// was given is freed. If there is any, the Writer gives up its place in the queue for memory, and
// wakes the caller to ask again.
func (w *Writer) Drain() error {
	w.sending = false
	if w.spooled.size == 0 {
		return nil
	}
	if w.reservation.Active() {
		w.reservation.Release()
		wait.Signal(w.wake)
	}
	w.Idle()
	return w.sendSpooled()
}

func (w *Writer) sendSpooled() error {
	if w.spooled.size == 0 {
		return nil
	}
	defer w.spooled.close()
	return w.sendSection(w.spooled.file, 0, w.spooled.size)
}

// writeOrSpool passes left to the socket itself, or to the Spool.
func (w *Writer) writeOrSpool() error {
	if w.spooled.size > 0 && w.spooled.add(w.left) {
		return nil
	}
	if err := w.sendSpooled(); err != nil {
		return err
	}
	holdsMemory := w.spooled.spool != nil && (w.sending || w.reservation.Active())
	var patience time.Duration // 0 is as long as the timeout allows
	switch {
	case holdsMemory && w.reservation.Scarce():
		patience = spoolAfter
	case holdsMemory:
		patience = scarceCheckEvery
	}
	for w.sendTimeout.Begin(); len(w.left) > 0; {
		if err := w.setDeadline(patience); err != nil {
			return err
		}
		n, err := w.left.WriteTo(w.conn.raw)
		switch {
		case err == nil:
		case !w.sendTimeout.Left(int(n), err):
			return w.explain(err)
		case !holdsMemory || w.reservation.WidelyShared():
			patience = 0
		case w.reservation.Scarce() && w.spooled.add(w.left):
			return nil
		default:
			patience = scarceCheckEvery
		}
	}
	return nil
}
