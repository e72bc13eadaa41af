package node

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/node/config"
)

// A filePolicy and a fileStream are entries of a definitions file. Days is the max-age, or 0 for none.
type (
	filePolicy struct {
		name, pattern  string
		priority, days int
	}
	fileStream struct {
		name string
		days int
	}
)

// A fileVHost is one virtual host's part of a definitions file.
type fileVHost struct {
	name     string
	policies []filePolicy
	streams  []fileStream
}

type object = map[string]any

func (p filePolicy) object(vhost string) object {
	return object{"vhost": vhost, "name": p.name, "pattern": p.pattern, "priority": p.priority, "definition": object{"max-age": fmt.Sprint(p.days, "D")}}
}

func jsonOf(value any) string {
	text, _ := json.Marshal(value)
	return string(text)
}

// A restarter starts one node again and again, each time with a new definitions file.
type restarter struct {
	*apiNode
	dir string
}

func (r *restarter) restart(t *testing.T, vhosts ...*fileVHost) {
	t.Helper()
	file := map[string][]object{}
	for _, v := range vhosts {
		file["vhosts"] = append(file["vhosts"], object{"name": v.name})
		for _, p := range v.policies {
			file["policies"] = append(file["policies"], p.object(v.name))
		}
		for _, s := range v.streams {
			arguments := object{}
			if s.days > 0 {
				arguments["x-max-age"] = fmt.Sprint(s.days, "D")
			}
			file["queues"] = append(file["queues"], object{"vhost": v.name, "name": s.name, "type": "stream", "arguments": arguments})
		}
	}
	if r.apiNode == nil {
		r.dir = t.TempDir()
	} else if err := r.Stop(context.Background()); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(r.dir, "definitions.json")
	if err := os.WriteFile(path, []byte(jsonOf(file)), 0o600); err != nil {
		t.Fatal(err)
	}
	r.apiNode = startAPINode(t, func(c *config.Config) {
		c.DataDir = filepath.Join(r.dir, "data")
		c.DefinitionsFile = path
	})
}

func (r *restarter) setPolicy(vhost string, p filePolicy) {
	body := p.object(vhost)
	body["shorten_retention"] = true
	r.must("POST /api/v1/policies/set", jsonOf(body))
}

// ages returns the days that each stream keeps, by virtual host and name. No limit counts as very long.
func (r *restarter) ages() map[[2]string]int {
	ages := map[[2]string]int{}
	for s := range r.cluster.View().Streams() {
		days := 1 << 20
		_, _ = fmt.Sscanf(s.Retention().MaxAge, "%dD", &days)
		ages[[2]string{s.VHost, s.Name}] = days
	}
	return ages
}

func TestDefinitionsFile_aShorterPolicyBlocksOnlyLowerPriorities(t *testing.T) {
	var r restarter
	v := &fileVHost{"v", []filePolicy{{"default", "", 0, 7}, {"orders", "^orders", 5, 30}}, []fileStream{{name: "orders"}}}
	r.restart(t, v)
	r.setPolicy("v", filePolicy{"orders", "^orders", 5, 90})
	v.policies = append(v.policies, filePolicy{"audit", "^audit", 5, 365}, filePolicy{"logs", "^logs", 1, 14})
	v.streams = append(v.streams, fileStream{name: "audit"}, fileStream{name: "logs"})
	r.restart(t, v)
	for name, want := range map[string]int{"orders": 90, "audit": 365, "logs": 7} {
		if got := r.ages()[[2]string{"v", name}]; got != want {
			t.Errorf("%s keeps %d days, want %d", name, got, want)
		}
	}
	if got := r.Health().Short; len(got) != 1 || !strings.HasPrefix(got[0], `"logs" in "v"`) {
		t.Errorf("the node reports %q", got)
	}
	r.await("GET /api/v1/cluster", "", `"problems":[]`)
	r.await("GET /api/v1/events?name=audit", "", `"user":"(definitions.file)"`)
}

// asksFor returns the days that the file gives a stream, or 0 if it names none.
func (v *fileVHost) asksFor(stream string) int {
	var best *filePolicy
	for i, p := range v.policies {
		wins := best == nil || p.priority > best.priority || p.priority == best.priority && p.name > best.name
		if wins && regexp.MustCompile(p.pattern).MatchString(stream) {
			best = &v.policies[i]
		}
	}
	if best != nil {
		return best.days
	}
	if at := slices.IndexFunc(v.streams, func(s fileStream) bool { return s.name == stream }); at >= 0 {
		return v.streams[at].days
	}
	return 0
}

// Each virtual host has a random history of its own.
func TestDefinitionsFile_noStreamKeepsLessInSilence(t *testing.T) {
	const restarts, histories = 8, 12
	random := rand.New(rand.NewPCG(87, 1))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	days := func() int { return []int{1, 7, 30, 365}[random.IntN(4)] }
	name := func() string { return pick("a", "b") + pick("1", "2", "3") }
	policy := func() filePolicy {
		return filePolicy{pick("p", "q", "r", "s"), pick("", "^a", "^b", "1$", "^a2$"), random.IntN(3), days()}
	}
	vhosts := make([]*fileVHost, histories)
	for i := range vhosts {
		vhosts[i] = &fileVHost{name: fmt.Sprint("v", i)}
	}
	var r restarter
	checked, short := 0, 0
	check := func() {
		for _, v := range vhosts {
			for stream, has := range r.ages() {
				if stream[0] != v.name {
					continue
				}
				checked++
				if has < v.asksFor(stream[1]) {
					short++
					r.await("GET /api/v1/cluster", "", strings.Trim(jsonOf(fmt.Sprintf("%q in %q has max-age %dD", stream[1], v.name, has)), `"`))
				}
			}
		}
	}
	before := map[[2]string]int{}
	for range restarts {
		for _, v := range vhosts {
			for range 3 {
				p, s := policy(), fileStream{name(), days() * random.IntN(2)}
				if random.IntN(2) == 0 {
					v.streams = append(slices.DeleteFunc(v.streams, func(old fileStream) bool { return old.name == s.name }), s)
					continue
				}
				v.policies = slices.DeleteFunc(v.policies, func(old filePolicy) bool { return old.name == p.name })
				if random.IntN(4) > 0 {
					v.policies = append(v.policies, p)
				}
			}
		}
		r.restart(t, vhosts...)
		for stream, has := range r.ages() {
			if has < before[stream] {
				t.Errorf("a start has shortened %q from %d to %d days", stream, before[stream], has)
			}
		}
		check()
		for _, v := range vhosts {
			switch random.IntN(4) { // a command fails if its subject is missing
			case 0:
				r.setPolicy(v.name, policy())
			case 1:
				r.send("POST /api/v1/policies/delete", jsonOf(object{"vhost": v.name, "name": policy().name, "shorten_retention": true}))
			case 2:
				r.send("PUT /api/v1/streams/"+v.name+"/"+name()+"/retention", fmt.Sprintf(`{"max-age":"%dD"}`, days()))
			case 3:
				r.send("POST /api/v1/streams", jsonOf(object{"vhost": v.name, "name": name()}))
			}
		}
		check()
		before = r.ages()
	}
	if short < checked/20 {
		t.Errorf("only %d of %d streams kept less", short, checked)
	}
	t.Logf("FIGURE definitions.file: %d restarts, %d checks of a stream, of which %d kept less and were named", restarts, checked, short)
}
