package admin

import (
	"net/http"
	"strings"
)

// answersAtOnce is how many answers that look at the cluster are made at a time. A list
// of 10,000 streams takes some 20 MB meanwhile.
const answersAtOnce = 16

// turns bounds the memory of answers that are being made. What a client has not read of
// its answer is counted by the port.
type turns chan struct{}

// handle carries a request out when it is its turn. The turn is over once the answer
// begins to leave, since the client decides how long that takes.
func (t turns) handle(s *Server, r *route, w http.ResponseWriter, req *http.Request) error {
	_, came := asked(req) // whoever asks has its turn there: two nodes must not wait for each other
	if came || r.method != http.MethodGet || r.right == Anyone || strings.HasPrefix(r.path, "/debug/") {
		return r.handle(s, w, req)
	}
	select {
	case t <- struct{}{}:
	case <-req.Context().Done():
		return req.Context().Err()
	}
	turn := &turn{ResponseWriter: w, of: t}
	defer turn.end()
	return r.handle(s, turn, req)
}

// turn is an answer that is being made.
type turn struct {
	http.ResponseWriter
	of   turns
	over bool
}

func (t *turn) end() {
	if !t.over {
		t.over = true
		<-t.of
	}
}

func (t *turn) Write(p []byte) (int, error) {
	t.end()
	return t.ResponseWriter.Write(p)
}

// Unwrap lets an http.ResponseController find the connection.
func (t *turn) Unwrap() http.ResponseWriter { return t.ResponseWriter }
