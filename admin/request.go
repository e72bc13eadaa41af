package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"unicode/utf8"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/catalog"
)

// A Handler answers one call. The type of its result selects the response:
//
//	nil           204 without a body
//	Reply         the given status and body
//	http.Handler  whatever that handler writes
//	other         200 with the value as JSON
//
// If it returns an error, the result is ignored and errors.go selects the status.
type Handler func(*Request) (any, error)

// Reply is an answer with a status other than 200 or 204. Body may be nil.
type Reply struct {
	Status int
	Body   any
}

// A Request is an HTTP request whose user has logged in and may call the route.
type Request struct {
	*http.Request
	User string
	// View is the catalog at the start of the request.
	View *catalog.State
	// SeesAll is set if the user may see every virtual host and every client.
	SeesAll         bool
	IsAdministrator bool

	// fromPeer is set if another node sent the request. That node has checked the
	// user's rights, and it filters the answer.
	fromPeer bool
	writer   http.ResponseWriter
	log      hclog.Logger
}

// Query returns a query parameter, or "".
func (r *Request) Query(key string) string { return r.URL.Query().Get(key) }

// Audit logs a change together with the user who made it.
func (r *Request) Audit(message string, pairs ...any) {
	r.log.Info(message, append(pairs, "by", r.User)...)
}

// VHost finds a virtual host. One that the user may not see gets the same error as a
// missing one, so errors don't reveal other tenants' names.
func (r *Request) VHost(name string) (*catalog.VHost, error) {
	v, ok := r.View.VHost(name)
	if ok && !r.SeesAll {
		_, ok = r.View.Permission(name, r.User)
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
		return []*catalog.VHost{v}, err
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
func (r *Request) ReadJSON(into any) error { return r.decode(into, BodyBytesMax, true) }

// ReadLenientJSON decodes a body of up to bytesMax and ignores unknown fields.
func (r *Request) ReadLenientJSON(into any, bytesMax int64) error {
	return r.decode(into, bytesMax, false)
}

func (r *Request) decode(into any, bytesMax int64, strict bool) error {
	text, err := io.ReadAll(http.MaxBytesReader(r.writer, r.Body, bytesMax))
	if err == nil && !utf8.Valid(text) {
		// The decoder would replace the bad bytes with U+FFFD, which changes names.
		err = errors.New("it is not UTF-8")
	}
	if err == nil {
		dec := json.NewDecoder(bytes.NewReader(text))
		if strict {
			dec.DisallowUnknownFields()
		}
		err = dec.Decode(into)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrBadBody, err)
	}
	return nil
}

// respond writes a Handler's result.
func respond(w http.ResponseWriter, req *http.Request, result any) {
	switch result := result.(type) {
	case nil:
		w.WriteHeader(http.StatusNoContent)
	case http.Handler:
		result.ServeHTTP(w, req)
	case Reply:
		writeJSON(w, result.Status, result.Body)
	default:
		writeJSON(w, http.StatusOK, result)
	}
}
