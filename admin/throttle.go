package admin

import (
	"net/http"
	"strings"
	"sync"
)

// answersAtOnce is the number of answers that a node builds at a time. Building a list of
// 10,000 streams takes about 20 MB.
const answersAtOnce = 16

// A throttle bounds the memory of answers that are being built. admission.HTTPGuard bounds the
// answers that clients have not read yet.
type throttle chan struct{}

// acquire waits for a free slot. The first write of the answer releases the slot, because
// the client decides how long writing takes. The caller must call release in any case.
func (t throttle) acquire(route *Route, r *Request) (release func(), err error) {
	// A peer's request holds a slot on that peer. Taking another here could deadlock both.
	if r.fromPeer || route.Method != http.MethodGet || route.Right == Anyone || strings.HasPrefix(route.Path, "/debug/") {
		return func() {}, nil
	}
	select {
	case t <- struct{}{}:
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	release = sync.OnceFunc(func() { <-t })
	r.writer = releasingWriter{r.writer, release}
	return release, nil
}

type releasingWriter struct {
	http.ResponseWriter
	release func()
}

func (w releasingWriter) Write(p []byte) (int, error) {
	w.release()
	return w.ResponseWriter.Write(p)
}

// Unwrap lets an http.ResponseController find the connection.
func (w releasingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
