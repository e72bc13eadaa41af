package whole

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
)

// This file checks one half of M3: no acknowledged change of definitions is lost.

// definitions has what the operator knows of each stream and virtual host, by its name.
type definitions map[string]definition

type definition int

const (
	unknown definition = iota // the last change got no clear answer
	present
	absent
)

// define creates a virtual host, creates a stream or deletes one, in turn.
func (w *world) define(via *machine) *call {
	name := fmt.Sprint("d", len(w.defined))
	for _, older := range slices.Sorted(maps.Keys(w.defined)) {
		if len(w.defined)%3 == 2 && older[0] == 'd' && w.defined[older] == present {
			w.defined[name] = absent // takes this turn
			return w.changeDefinition(via, older, absent, http.MethodDelete, "/api/v1/streams/%2F/"+older, "")
		}
	}
	if len(w.defined)%3 == 0 {
		return w.defineVHost(via)
	}
	return w.changeDefinition(via, name, present, http.MethodPost, "/api/v1/streams", fmt.Sprintf(`{"name":%q}`, name))
}

func (w *world) defineVHost(via *machine) *call {
	name := fmt.Sprint("v", len(w.defined))
	return w.changeDefinition(via, name, present, http.MethodPost, "/api/v1/vhosts", fmt.Sprintf(`{"name":%q}`, name))
}

func (w *world) changeDefinition(via *machine, name string, to definition, method, path, body string) *call {
	w.defined[name] = unknown
	return w.change(via, method, path, body, func(status int) {
		if accepted(status) {
			w.defined[name] = to
			w.result.Definitions++
		}
	})
}

func (w *world) checkDefinitions() {
	for _, m := range w.where(func(m *machine) bool { return m.removal == staying }) {
		listed := map[string]bool{}
		for _, path := range []string{"/api/v1/streams", "/api/v1/vhosts"} {
			var list []struct{ Name string }
			if why := w.get(m, path, &list); why != "" {
				w.fail("M5: %s", why)
			}
			for _, entry := range list {
				listed[entry.Name] = true
			}
		}
		for name, want := range w.defined {
			if want != unknown && listed[name] != (want == present) {
				w.fail("M3: %s has lost an acknowledged change of %s", m.name(), name)
			}
		}
	}
}
