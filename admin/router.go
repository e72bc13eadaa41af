package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode/utf8"
)

// A router finds the route that a request is for. It splits the path as it was
// sent and decodes each segment by itself, so a name may hold anything, slashes
// too. It never redirects: http.ServeMux shortens a path with ".." in it and sends
// the client there, to something that the client did not name.
type router struct {
	entries []entry // the closest to a path come first
	// missing answers what no route does; allowed are the methods that the path has.
	missing func(w http.ResponseWriter, req *http.Request, allowed []string)
}

// An entry is a route under one of its paths.
type entry struct {
	route
	pattern []segment
	names   []string // that a request gives, in its path or in its query
	byQuery bool
	handler http.Handler
}

// A segment is one part of a route's path.
type segment struct {
	kind kind
	text string // the word, or what the name is of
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

// namesIn lists the names that a path has places for.
func namesIn(path string) (names []string) {
	for _, s := range patternOf(path) {
		if s.kind == isName {
			names = append(names, s.text)
		}
	}
	return names
}

// newRouter has each route under its path. With byQuery, the routes that take
// names are under their queryPath too.
func newRouter(routes []route, handler func(route) http.Handler, byQuery bool) *router {
	ro := &router{missing: noSuchCall}
	for _, r := range routes {
		e := entry{route: r, pattern: patternOf(r.path), names: namesIn(r.path), handler: handler(r)}
		ro.add(e)
		if byQuery && len(e.names) > 0 {
			e.pattern, e.byQuery = patternOf(queryPath(r.path)), true
			ro.add(e)
		}
	}
	slices.SortStableFunc(ro.entries, func(a, b entry) int {
		return slices.CompareFunc(a.pattern, b.pattern, func(x, y segment) int { return cmp.Compare(x.kind, y.kind) })
	})
	return ro
}

// add panics if a request could be for two routes alike.
func (ro *router) add(e entry) {
	for _, other := range ro.entries {
		if other.method == e.method && slices.Equal(other.pattern, e.pattern) {
			panic(fmt.Sprintf("admin: %s %s and %s are one call", e.method, e.path, other.path))
		}
	}
	ro.entries = append(ro.entries, e)
}

func (ro *router) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	segments, err := segmentsOf(req.URL)
	if err != nil {
		writeFailure(w, err)
		return
	}
	var allowed []string
	for i := range ro.entries {
		e := &ro.entries[i]
		if !e.matches(segments) {
			continue
		}
		if e.method != req.Method && (e.method != http.MethodGet || req.Method != http.MethodHead) {
			allowed = append(allowed, e.method)
			continue
		}
		named, err := e.named(req, segments)
		if err != nil {
			writeFailure(w, err)
			return
		}
		e.handler.ServeHTTP(w, named)
		return
	}
	ro.missing(w, req, allowed)
}

// segmentsOf splits a path and decodes each segment. It refuses a path that others
// would shorten: nobody can tell whether the sender meant the short one or a name.
func segmentsOf(u *url.URL) ([]string, error) {
	sent := cmp.Or(u.RawPath, u.EscapedPath(), "/") // RawPath is empty where Path escapes to it
	if short := path.Clean(sent); sent != short && (short == "/" || sent != short+"/") {
		return nil, fmt.Errorf("%w: others take %q for %q", errUncleanPath, sent, short)
	}
	return decoded(sent)
}

// decoded splits a path at its slashes and decodes each segment.
func decoded(path string) ([]string, error) {
	segments := strings.Split(strings.TrimPrefix(path, "/"), "/")
	for i, text := range segments {
		name, err := url.PathUnescape(text)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errUncleanPath, err)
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

// named returns a copy of the request with its names as path values, wherever they
// came from, and with the other parameters alone in its query. Its RequestURI is the
// address of the same call for other nodes, whatever their version.
func (e *entry) named(req *http.Request, segments []string) (*http.Request, error) {
	query, err := url.ParseQuery(req.URL.RawQuery)
	if err != nil && e.right != Anyone {
		// A parameter that can't be read would be left out, and the call mean more.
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
			// The metadata is JSON, in which it would become another name.
			return nil, fmt.Errorf("%w: %s %q is not UTF-8", ErrBadQuery, n, name)
		}
	}
	inner := *req.URL
	inner.RawQuery = query.Encode()
	named.URL = &inner
	if len(e.names) > 0 {
		named.RequestURI = withQuery(fill(e.path, named.PathValue), query)
	}
	return named, nil
}

// noSuchCall answers what the API does not have in the API's form.
func noSuchCall(w http.ResponseWriter, req *http.Request, allowed []string) {
	status := http.StatusNotFound
	if len(allowed) > 0 {
		if slices.Contains(allowed, http.MethodGet) {
			allowed = append(allowed, http.MethodHead)
		}
		slices.Sort(allowed)
		w.Header().Set("Allow", strings.Join(slices.Compact(allowed), ", "))
		status = http.StatusMethodNotAllowed
	}
	if !strings.HasPrefix(req.URL.Path, "/api/") {
		http.Error(w, http.StatusText(status), status)
		return
	}
	writeJSON(w, status, Failure{
		Code: NoSuchCall, Message: fmt.Sprintf("%s %s is no call of this API", req.Method, req.URL.Path), Try: "see /api/v1/openapi.yaml",
	})
}
