package admin

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
)

// idleSettings names the policies and streams with a setting that is kept without its effect.
type idleSettings struct{ policies, streams streamTally }

func findIdleSettings(view *catalog.State) (idle idleSettings) {
	for v := range view.VHosts() {
		for _, p := range v.Policies {
			idle.policies.addKeys(v.Name, p.Name, p.Keys(catalog.KeyLacking, catalog.KeyWrong))
		}
	}
	for s := range view.Streams() {
		idle.streams.addKeys(s.VHost, s.Name, s.IdleArguments())
	}
	return idle
}

// addKeys counts a policy or a stream, unless it has no keys.
func (t *streamTally) addKeys(vhost, name string, keys []string) {
	if len(keys) == 0 {
		return
	}
	t.count++
	if t.count <= tallyNamesMax {
		t.names = append(t.names, fmt.Sprintf("%q in %q has %s", name, vhost, strings.Trim(fmt.Sprintf("%q", keys), "[]")))
	}
}

func (t *streamTally) text(what string) string {
	return when(t.count > 0, what+": "+some(t.names, t.count))
}
