package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// A Handler answers one call. The type of its result selects the response:
//
//	nil           204 without a body
//	Reply         the given status and body
//	List          200 with a JSON array
//	http.Handler  whatever that handler writes
//	other         200 with the value as JSON
//
// If it returns an error, the result is ignored and server_errors.go selects the status.
type Handler func(*Request) (any, error)

// withStream passes a handler the stream that the path names.
func withStream(handle func(*Request, *catalog.Stream) (any, error)) Handler {
	return func(r *Request) (_ any, err error) {
		if r.stream, err = r.Stream(); err != nil {
			return nil, err
		}
		return handle(r, r.stream)
	}
}

// unlessRestoring refuses a change that would make a stream differ from the backup that is being
// restored. Use it on the stream's leader, because other nodes may learn late that a restore has ended.
func unlessRestoring(next Handler) Handler {
	return withStream(func(r *Request, stream *catalog.Stream) (any, error) {
		if stream.Restoring() {
			return nil, fmt.Errorf("%w: %q is being restored; finish its restore or import first", catalog.ErrUnsafe, stream.Name)
		}
		return next(r)
	})
}

// withBody passes a handler the decoded body.
func withBody[B any](handle func(*Request, B) (any, error)) Handler {
	return func(r *Request) (any, error) {
		var body B
		if err := r.ReadJSON(&body); err != nil {
			return nil, err
		}
		return handle(r, body)
	}
}

func withStreamAndBody[B any](handle func(*Request, *catalog.Stream, B) (any, error)) Handler {
	next := withBody(func(r *Request, body B) (any, error) { return handle(r, r.stream, body) })
	return withStream(func(r *Request, _ *catalog.Stream) (any, error) { return next(r) })
}

// serving turns a plain HTTP handler into a Handler.
func serving(h http.HandlerFunc) Handler {
	return func(*Request) (any, error) { return h, nil }
}

// Reply is an answer with a status other than 200 or 204. Body may be nil.
type Reply struct {
	Status int
	Body   any
}

// A Request is an HTTP request whose user has logged in and may call the route.
type Request struct {
	*http.Request
	// User is the name for logs and lists. Identity says what the user may do.
	User     string
	Identity logins.Identity
	// View is the catalog at the start of the request.
	View *catalog.State
	// SeesAll is set if the user may see every virtual host and every client.
	SeesAll         bool
	IsAdministrator bool
	// DryRun is set if the request must change nothing. Only a route with a preview gets such a request.
	DryRun bool

	// fromPeer is set if another node sent the request. That node has checked the
	// user's rights, and it filters the answer.
	fromPeer bool
	port     string          // mainPort or managementPort
	stream   *catalog.Stream // set by withStream
	deleted  *deletedAPI
	share    *memoryShare // of the memory for answers; nil for a request of another node
	writer   http.ResponseWriter
	log      hclog.Logger
	record   func(context.Context, catalog.AuditEntry)

	findings        []Finding // that the handler has reported
	definitionsFile string    // of this node
}

// FromPeer reports whether another node has sent the request.
func (r *Request) FromPeer() bool { return r.fromPeer }

// Query returns a query parameter, or "".
func (r *Request) Query(key string) string { return r.URL.Query().Get(key) }

// finality reads the parameter "now" of a deletion, which rules out an undelete.
func (r *Request) finality() (cluster.Finality, error) {
	if !r.URL.Query().Has("now") {
		return cluster.Undoable, nil
	}
	now, err := strconv.ParseBool(r.Query("now"))
	if err != nil {
		err = fmt.Errorf("%w: now must be true or false", ErrBadQuery)
	}
	return cluster.Finality(now), err
}

func (r *Request) node() protocol.NodeID { return protocol.NodeID(r.PathValue("node")) }

// forThisReplica reports whether a call that can address all replicas addresses the local one.
func (r *Request) forThisReplica() bool { return r.fromPeer || r.Query("node") != "" }

// VHost finds a virtual host. One that the user may not see gets the same error as a
// missing one, so errors don't reveal other tenants' names.
func (r *Request) VHost(name string) (*catalog.VHost, error) {
	v, ok := r.View.VHost(name)
	if ok && !r.SeesAll {
		ok = r.Identity.MayEnter(r.View, name)
	}
	if !ok {
		return nil, fmt.Errorf("%w: %q", catalog.ErrVHostMissing, name)
	}
	return v, nil
}

// VHosts lists the virtual hosts that the user may see, or the one that ?vhost= names.
func (r *Request) VHosts() ([]*catalog.VHost, error) {
	if r.URL.Query().Has("vhost") {
		v, err := r.VHost(r.Query("vhost"))
		if err != nil {
			return nil, err
		}
		return []*catalog.VHost{v}, nil
	}
	var list []*catalog.VHost
	for v := range r.View.VHosts() {
		if _, err := r.VHost(v.Name); err == nil {
			list = append(list, v)
		}
	}
	return list, nil
}

// Stream finds the stream that {vhost} and {stream} name.
func (r *Request) Stream() (*catalog.Stream, error) {
	if _, err := r.VHost(r.PathValue("vhost")); err != nil {
		return nil, err
	}
	return findStream(r.View, r.PathValue("vhost"), r.PathValue("stream"))
}

// Streams finds the stream that {vhost} and {stream} name, or else the partitions of that super stream.
func (r *Request) Streams() ([]*catalog.Stream, error) {
	stream, err := r.Stream()
	if super, ok := r.View.SuperStream(r.PathValue("vhost"), r.PathValue("stream")); ok && errors.Is(err, catalog.ErrStreamMissing) {
		return DistinctPartitions(r.View, super), nil
	}
	if err != nil {
		return nil, err
	}
	return []*catalog.Stream{stream}, nil
}

func findStream(view *catalog.State, vhost, name string) (*catalog.Stream, error) {
	stream, ok := view.Stream(vhost, name)
	if !ok {
		return nil, fmt.Errorf("%w: %q in %q", catalog.ErrStreamMissing, name, vhost)
	}
	return stream, nil
}

// BodyBytesMax bounds the body of a request. The largest one holds a stream's arguments.
const BodyBytesMax = 64 << 10

// ReadJSON decodes the body and rejects unknown fields.
func (r *Request) ReadJSON(into any) error { return r.ReadJSONUpTo(into, BodyBytesMax) }

// ReadJSONUpTo is ReadJSON for a body that may be larger.
func (r *Request) ReadJSONUpTo(into any, bytesMax int64) error {
	_, err := r.decode(into, bytesMax, true)
	return err
}

// ReadLenientJSON decodes a body of up to bytesMax and ignores unknown fields.
func (r *Request) ReadLenientJSON(into any, bytesMax int64) error {
	_, err := r.decode(into, bytesMax, false)
	return err
}

// decode also returns the body, for a request that is passed on.
func (r *Request) decode(into any, bytesMax int64, strict bool) (body []byte, err error) {
	if body, err = io.ReadAll(http.MaxBytesReader(r.writer, r.Body, bytesMax)); err == nil {
		err = usertext.DecodeJSON(body, into, strict)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadBody, err)
	}
	return body, nil
}

// respond writes a Handler's result, or returns its error.
func (r *Request) respond(result any, err error) error {
	if err != nil {
		return err
	}
	switch result := result.(type) {
	case nil:
		r.writer.WriteHeader(http.StatusNoContent)
	case http.Handler:
		result.ServeHTTP(r.writer, r.Request)
	case Reply:
		writeJSON(r.writer, result.Status, result.Body)
	default:
		r.writeResult(result)
	}
	return nil
}

// writeResult writes a large list item by item. It encodes any other result in one piece, so that only the JSON text,
// and not the value, stays in memory while a slow client reads. That text counts against the connection's memory.
func (r *Request) writeResult(result any) {
	list, isList := result.(List)
	pieceBytes := math.MaxInt
	if r.share != nil && r.share.reserved {
		pieceBytes = listPieceBytes
		if !isList {
			list, isList = listOf(result)
		}
	}
	if !isList {
		writeJSON(r.writer, http.StatusOK, result)
		return
	}
	beginJSON(r.writer, http.StatusOK)
	_ = list.write(r.writer, pieceBytes) // fails only if the client is gone
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	if status == http.StatusUnauthorized && w.Header().Get("WWW-Authenticate") == "" {
		w.Header().Set("WWW-Authenticate", `Basic realm="Millrace", charset="UTF-8"`)
	}
	if body == nil {
		w.WriteHeader(status)
		return
	}
	beginJSON(w, status)
	_ = newEncoder(w).Encode(body) // fails only if the client is gone
}

func beginJSON(w http.ResponseWriter, status int) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
}

// orEmpty makes a nil slice encode as [] instead of null.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

func timeOf(t chunk.Timestamp) time.Time { return time.UnixMilli(int64(t)).UTC() }
