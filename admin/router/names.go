package router

import (
	"cmp"
	"net/url"
	"strings"
)

// singulars has the collections whose singular is not their name without the final s.
var singulars = map[string]string{"tracking": "reference"}

// QueryPath returns a route's path for requests that have the names in their query. It
// drops each placeholder and puts the collection before it into the singular.
func QueryPath(path string) string {
	short := ""
	pattern := patternOf(path)
	for i, s := range pattern {
		switch {
		case s.kind != isWord:
		case i+1 == len(pattern) || pattern[i+1].kind == isWord:
			short += "/" + s.text
		default:
			short += "/" + cmp.Or(singulars[s.text], strings.TrimSuffix(s.text, "s"))
		}
	}
	return short
}

// Fill replaces the placeholders of a route's path with escaped names.
func Fill(path string, nameOf func(string) string) string {
	var filled strings.Builder
	for _, s := range patternOf(path) {
		filled.WriteByte('/')
		switch s.kind {
		case isWord:
			filled.WriteString(s.text)
		case isName:
			filled.WriteString(Escape(nameOf(s.text)))
		}
	}
	return filled.String()
}

// Escape turns a name into one segment of a path. A Router reads %2E%2E as a name.
func Escape(name string) string {
	if name == "." || name == ".." {
		return strings.ReplaceAll(name, ".", "%2E")
	}
	return url.PathEscape(name)
}

// InQuery moves the names of a call from its path to its query. It returns addresses that
// match no route with names unchanged.
func (ro *Router) InQuery(method, address string) string {
	path, text, _ := strings.Cut(address, "?")
	segments, err := decoded(path)
	query, bad := url.ParseQuery(text)
	if err != nil || bad != nil {
		return address
	}
	for _, e := range ro.entries {
		if e.Method != method || len(e.names) == 0 || !e.matches(segments) {
			continue
		}
		for i, s := range e.pattern {
			if s.kind == isName {
				query.Set(s.text, segments[i])
			}
		}
		return withQuery(QueryPath(e.Path), query)
	}
	return address
}

func withQuery(path string, query url.Values) string {
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}
