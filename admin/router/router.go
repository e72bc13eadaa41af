// Package router finds the route of an HTTP request, and the names in its path.
//
// Names are users' own text and may contain anything, including slashes. So the router
// splits the path as it was sent and decodes each segment separately. It never redirects.
// http.ServeMux would shorten a path with ".." and send the client to a different resource.
//
// A request can give its names in two ways:
//
//	DELETE /api/v1/streams/{vhost}/{stream}/tracking/{reference}
//	DELETE /api/v1/stream/reference?vhost=…&stream=…&reference=…
//
// Browsers, proxies and libraries interpret "." and ".." in a path, even when they are
// escaped. In a query every name is safe.
package router

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode/utf8"
)

// Errors that a Router passes to Refuse.
var (
	ErrUncleanPath = errors.New("the path is not clean")
	ErrBadQuery    = errors.New("invalid parameter")
)

// A Route is a method and a path with their handler. In the path, {x} matches one segment,
// {x...} the rest, and {$} a final slash. The handler gets the names from PathValue.
type Route struct {
	Method, Path string
	// IgnoresQuery lets requests with a malformed query through.
	IgnoresQuery bool
	Handler      http.Handler
}

// A Router passes each request to the most specific route that matches.
type Router struct {
	// Missing answers if no route matches. allowed lists the methods that the path has.
	Missing func(w http.ResponseWriter, req *http.Request, allowed []string)
	// Refuse answers a malformed request.
	Refuse func(http.ResponseWriter, error)

	entries []entry // the most specific first
}

// An entry is a route under one of its two paths.
type entry struct {
	Route
	pattern []segment
	names   []string // of the placeholders
	byQuery bool
}

// A segment is one part of a route's path.
type segment struct {
	kind kind
	text string // the word, or the placeholder's name
}

type kind int

const (
	isWord kind = iota // exactly this text
	isEnd              // {$}: the slash at the end of the path
	isName             // {x}: one segment
	isRest             // {x...}: all that is left
)

func patternOf(path string) []segment {
	var pattern []segment
	for text := range strings.SplitSeq(path[1:], "/") {
		s := segment{isWord, text}
		if inner, ok := strings.CutPrefix(text, "{"); ok {
			s = segment{isName, strings.TrimSuffix(inner, "}")}
			if s.text == "$" {
				s.kind = isEnd
			} else if strings.HasSuffix(s.text, "...") {
				s.kind = isRest
			}
		}
		pattern = append(pattern, s)
	}
	return pattern
}

// Placeholders lists the x of each {x} in a route's path.
func Placeholders(path string) (names []string) {
	for _, s := range patternOf(path) {
		if s.kind == isName {
			names = append(names, s.text)
		}
	}
	return names
}

// Add adds a route. It panics if the router has the same call already.
func (ro *Router) Add(r Route) {
	ro.add(entry{Route: r, pattern: patternOf(r.Path), names: Placeholders(r.Path)})
}

// AcceptNamesInQuery also serves each route added so far under its QueryPath.
func (ro *Router) AcceptNamesInQuery() {
	for _, e := range slices.Clone(ro.entries) {
		if len(e.names) > 0 {
			e.pattern = patternOf(QueryPath(e.Path))
			e.byQuery = true
			ro.add(e)
		}
	}
}

func (ro *Router) add(e entry) {
	for _, other := range ro.entries {
		if other.Method == e.Method && slices.Equal(other.pattern, e.pattern) {
			panic(fmt.Sprintf("router: %s %s and %s are the same call", e.Method, e.Path, other.Path))
		}
	}
	at, _ := slices.BinarySearchFunc(ro.entries, e, func(a, b entry) int {
		// Among equally specific routes, the one added first wins.
		return cmp.Or(slices.CompareFunc(a.pattern, b.pattern, func(x, y segment) int { return cmp.Compare(x.kind, y.kind) }), -1)
	})
	ro.entries = slices.Insert(ro.entries, at, e)
}

func (ro *Router) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	segments, err := segmentsOf(req.URL)
	if err != nil {
		ro.Refuse(w, err)
		return
	}
	var allowed []string
	for i := range ro.entries {
		e := &ro.entries[i]
		if !e.matches(segments) {
			continue
		}
		if e.Method != req.Method && (e.Method != http.MethodGet || req.Method != http.MethodHead) {
			allowed = append(allowed, e.Method)
			continue
		}
		named, err := e.named(req, segments)
		if err != nil {
			ro.Refuse(w, err)
			return
		}
		e.Handler.ServeHTTP(w, named)
		return
	}
	ro.Missing(w, req, allowed)
}

// segmentsOf splits and decodes a path. It rejects a path that other software would
// shorten, because the sender may have meant either the short path or a name.
func segmentsOf(u *url.URL) ([]string, error) {
	sent := cmp.Or(u.RawPath, u.EscapedPath(), "/") // RawPath is empty if it is the default encoding
	if short := path.Clean(sent); sent != short && (short == "/" || sent != short+"/") {
		return nil, fmt.Errorf("%w: others take %q for %q", ErrUncleanPath, sent, short)
	}
	return decoded(sent)
}

// decoded splits a path at its slashes and decodes each segment.
func decoded(path string) ([]string, error) {
	segments := strings.Split(strings.TrimPrefix(path, "/"), "/")
	for i, text := range segments {
		name, err := url.PathUnescape(text)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrUncleanPath, err)
		}
		segments[i] = name
	}
	return segments, nil
}

func (e *entry) matches(segments []string) bool {
	for i, s := range e.pattern {
		switch {
		case i == len(segments):
			return false
		case s.kind == isRest:
			return true
		case s.kind == isWord && segments[i] != s.text, s.kind == isEnd && segments[i] != "":
			return false
		}
	}
	return len(segments) == len(e.pattern)
}

// named returns a copy of the request that has the names as path values and only the other
// parameters in its query. Its RequestURI has the names in the path, a form that nodes of
// every version accept.
func (e *entry) named(req *http.Request, segments []string) (*http.Request, error) {
	query, err := url.ParseQuery(req.URL.RawQuery)
	if err != nil && !e.IgnoresQuery {
		// Dropping an unreadable parameter could widen the effect of the call.
		return nil, fmt.Errorf("%w: %w", ErrBadQuery, err)
	}
	named := req.WithContext(req.Context())
	for i, s := range e.pattern {
		if s.kind == isName {
			named.SetPathValue(s.text, segments[i])
		}
	}
	for _, n := range e.names {
		if e.byQuery && len(query[n]) == 1 {
			named.SetPathValue(n, query.Get(n))
			delete(query, n)
		}
		switch name := named.PathValue(n); {
		case name == "":
			return nil, fmt.Errorf("%w: the call must name one %s", ErrBadQuery, n)
		case n != "reference" && !utf8.ValidString(name):
			// The metadata is stored as JSON, which would change the name.
			return nil, fmt.Errorf("%w: %s %q is not UTF-8", ErrBadQuery, n, name)
		}
	}
	inner := *req.URL
	inner.RawQuery = query.Encode()
	named.URL = &inner
	if len(e.names) > 0 {
		named.RequestURI = withQuery(Fill(e.Path, named.PathValue), query)
	}
	return named, nil
}
