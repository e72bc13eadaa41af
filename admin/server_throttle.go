package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/broker/admission"
)

const (
	// answersAtOnce is the number of small answers that a node builds at a time.
	answersAtOnce = 16
	// smallAnswerBytes is the memory up to which an answer is small.
	smallAnswerBytes = 1 << 20
)

// The memory that one item of a list needs while the answer is built and written. The sizes are those for the
// RabbitMQ-compatible management API, whose items are the largest.
const (
	StreamBytes   = 6 << 10
	ClientBytes   = 2 << 10 // a connection, a publisher or a consumer
	ExchangeBytes = 1 << 10
	BindingBytes  = 256
)

// A throttle bounds the memory of small answers that are being built. admission.HTTPGuard bounds those that
// clients have not read yet. Large answers reserve their memory instead; see Request.Reserve.
type throttle chan struct{}

// A memoryShare holds the throttle slot or the memory reservation with which a request builds its answer.
type memoryShare struct {
	context     context.Context // of the request, before a handler has given it a deadline
	cancel      func()
	leave       func() // gives the throttle's slot back, if it has one
	reserved    bool
	reservation *admission.Reservation
}

// acquire waits for a free slot. The first write of the answer releases the slot, because
// the client decides how long writing takes. The caller must call release in any case.
func (t throttle) acquire(route *Route, r *Request) (release func(), err error) {
	// A peer's request holds a slot on that peer. Taking another here could deadlock both.
	if r.fromPeer {
		return func() {}, nil
	}
	own := &memoryShare{context: r.Context(), cancel: func() {}, leave: func() {}}
	if route.Method == http.MethodGet && route.Right != Anyone && !strings.HasPrefix(route.Path, "/debug/") {
		select {
		case t <- struct{}{}:
			own.leave = sync.OnceFunc(func() { <-t })
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
		r.writer = shareWriter{r.writer, own}
	}
	r.share = own
	return func() {
		own.leave()
		own.cancel()
		own.reservation.Release()
	}, nil
}

// Reserve reserves memory for an answer whose size grows with the cluster. Call it before building the
// answer. A large reservation may wait, and is held until the client has read the answer. Only the
// handler's goroutine may call Reserve.
func (r *Request) Reserve(bytes int) (err error) {
	own := r.share
	if own == nil || own.reserved || bytes <= smallAnswerBytes {
		return nil
	}
	own.leave() // small answers must not wait behind large ones
	began := time.Now()
	if own.reservation, err = admission.ReserveForList(own.context, r.User, bytes); err != nil {
		return fmt.Errorf("wait for other large lists: %w", err)
	}
	own.reserved = true
	if deadline, ok := r.Context().Deadline(); ok { // the wait does not count
		later, cancel := context.WithDeadline(own.context, deadline.Add(time.Since(began)))
		own.cancel = cancel
		*r.Request = *r.WithContext(later) // also for copies of r
	}
	return nil
}

type shareWriter struct {
	http.ResponseWriter
	share *memoryShare
}

func (w shareWriter) Write(p []byte) (written int, err error) {
	w.share.leave()
	if !w.share.reserved {
		return w.ResponseWriter.Write(p)
	}
	for piece := range slices.Chunk(p, listPieceBytes) {
		w.share.reservation.Progress()
		n, err := w.ResponseWriter.Write(piece)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// Unwrap lets an http.ResponseController find the connection.
func (w shareWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
