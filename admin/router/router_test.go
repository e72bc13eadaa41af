package router

import (
	"slices"
	"testing"
)

// A word in a path wins over a placeholder.
func TestRouter_closest(t *testing.T) {
	var ro Router
	for _, path := range []string{"/{x}/b", "/{x...}", "/a/{y}"} {
		ro.Add(Route{Method: "GET", Path: path})
	}
	var order []string
	for _, e := range ro.entries {
		order = append(order, e.Path)
	}
	if want := []string{"/a/{y}", "/{x}/b", "/{x...}"}; !slices.Equal(order, want) {
		t.Errorf("paths are tried in the order %q, want %q", order, want)
	}
}
