package web

import (
	"io"
	"net/http"
	"time"

	"github.com/millrace/millrace/budget"
)

// watch records whether the node or the client is waiting, and bounds the node's wait.
func (g *Guard) watch(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		c, ok := req.Context().Value(connectionKey{}).(*connection)
		if !ok {
			next.ServeHTTP(w, req)
			return
		}
		if req.ContentLength == 0 {
			c.waits.Store(0)
		} else {
			control := http.NewResponseController(w)
			_ = control.SetReadDeadline(time.Now().Add(g.patience)) // an ended connection needs none
			req.Body = &body{req.Body, func() {
				_ = control.SetReadDeadline(time.Time{})
				c.waits.Store(0)
			}}
		}
		defer func() { c.waits.Store(time.Now().UnixNano()) }() // for the next request
		next.ServeHTTP(&response{w, c.account}, req)
	})
}

// body wraps a request's body and calls whole at its end.
type body struct {
	io.ReadCloser
	whole func()
}

func (b *body) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF && b.whole != nil {
		b.whole()
		b.whole = nil
	}
	return n, err
}

// response counts what the client has not read.
type response struct {
	http.ResponseWriter
	account *budget.Account
}

func (r *response) Write(p []byte) (int, error) {
	r.account.Hold(budget.Answered, len(p))
	defer r.account.Hold(budget.Answered, 0)
	return r.ResponseWriter.Write(p)
}

// Flush sends what was written so far.
func (r *response) Flush() { _ = http.NewResponseController(r.ResponseWriter).Flush() }

// Unwrap lets an http.ResponseController find the connection.
func (r *response) Unwrap() http.ResponseWriter { return r.ResponseWriter }
