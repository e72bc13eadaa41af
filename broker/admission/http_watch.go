package admission

import (
	"context"
	"io"
	"net/http"
	"time"
)

// watch records whether the node or the client is waiting, and bounds the node's wait.
func (g *HTTPGuard) watch(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		c, ok := req.Context().Value(connectionKey{}).(*httpConnection)
		if !ok {
			next.ServeHTTP(w, req)
			return
		}
		if c.proxied { // the clients of a balancer on this machine must not count as local
			req.Header.Del("X-Forwarded-For")
			req.Header.Set("Forwarded", "for=unknown")
		}
		if req.ContentLength == 0 {
			c.waits.Store(0)
		} else {
			control := http.NewResponseController(w)
			extend := func() { _ = control.SetReadDeadline(time.Now().Add(g.timeout)) } // an ended connection needs none
			extend()
			req.Body = &httpBody{ReadCloser: req.Body, extend: extend, whole: func() {
				_ = control.SetReadDeadline(time.Time{})
				c.waits.Store(0)
			}}
		}
		defer c.forgetRequest()
		defer func() { c.waits.Store(time.Now().UnixNano()) }() // for the next request
		next.ServeHTTP(&httpResponse{w, c.account}, req)
	})
}

// ReserveForList waits until it can reserve memory for a large answer to a user's request, or fails when ctx ends.
// The caller calls Progress on the returned reservation as the client reads, and Release at the end. The reservation
// is nil if the request came through a listener whose connections are not counted.
//
// Each answer takes at least a quarter of the memory pool, because a handler knows only a part of its
// needs at first.
func ReserveForList(ctx context.Context, user string, bytes int) (*Reservation, error) {
	c, ok := ctx.Value(connectionKey{}).(*httpConnection)
	if !ok {
		return nil, nil
	}
	c.account.SetTenant(user, "")
	reservation := c.account.ReservationForLists(make(chan struct{}, 1))
	for !reservation.Reserve(nil, max(bytes, int(reservation.pool.size/lightPart))) {
		select {
		case <-reservation.granted:
		case <-ctx.Done():
			reservation.Release()
			return nil, ctx.Err()
		}
	}
	reservation.Excuse()
	return reservation, nil
}

// httpBody wraps a request's body. It calls extend after each bodyStepBytes, and whole at its end.
type httpBody struct {
	io.ReadCloser
	extend, whole func()
	read          int // since the last step
}

func (b *httpBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.read += n
	if b.read >= bodyStepBytes {
		b.read = 0
		b.extend()
	}
	if err == io.EOF && b.whole != nil {
		b.whole()
		b.whole = nil
	}
	return n, err
}

// httpResponse counts what the client has not read.
type httpResponse struct {
	http.ResponseWriter
	account *Account
}

func (r *httpResponse) Write(p []byte) (int, error) {
	r.account.Hold(Answered, len(p))
	defer r.account.Hold(Answered, 0)
	return r.ResponseWriter.Write(p)
}

// Flush sends what was written so far.
func (r *httpResponse) Flush() { _ = http.NewResponseController(r.ResponseWriter).Flush() }

// Unwrap lets an http.ResponseController find the connection.
func (r *httpResponse) Unwrap() http.ResponseWriter { return r.ResponseWriter }
