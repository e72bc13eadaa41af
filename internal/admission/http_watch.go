package admission

import (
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
		if req.ContentLength == 0 {
			c.waits.Store(0)
		} else {
			control := http.NewResponseController(w)
			_ = control.SetReadDeadline(time.Now().Add(g.patience)) // an ended connection needs none
			req.Body = &httpBody{req.Body, func() {
				_ = control.SetReadDeadline(time.Time{})
				c.waits.Store(0)
			}}
		}
		defer func() { c.waits.Store(time.Now().UnixNano()) }() // for the next request
		next.ServeHTTP(&httpResponse{w, c.account}, req)
	})
}

// httpBody wraps a request's body and calls whole at its end.
type httpBody struct {
	io.ReadCloser
	whole func()
}

func (b *httpBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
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
