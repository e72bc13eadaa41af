//go:build cases

package management

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// place is where a name stands in a path of the API.
var placeOfName = regexp.MustCompile(`\{(\w+)\}`)

// callsWithNames are those that the node itself describes; a test of admin holds
// the description against the routes. Each is a method and a path.
func callsWithNames(t *testing.T, node *harness.Node) []string {
	t.Helper()
	text, err := node.Get("/api/v1/openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var description struct {
		Paths map[string]map[string]any `yaml:"paths"`
	}
	if err := yaml.Unmarshal(text, &description); err != nil {
		t.Fatal(err)
	}
	// The description leaves out the console's private calls.
	calls := []string{"GET /console/streams/{vhost}/{stream}/history", "GET /console/streams/{vhost}/{stream}/messages"}
	for path, methods := range description.Paths {
		for method := range methods {
			if method != "parameters" && placeOfName.MatchString(path) && strings.HasPrefix(path, "/api/") {
				calls = append(calls, strings.ToUpper(method)+" "+path)
			}
		}
	}
	slices.Sort(calls)
	if len(calls) < 25 {
		t.Fatalf("the API describes only %d calls with names", len(calls))
	}
	return calls
}

// usual are names of things that exist.
var usual = map[string]string{
	"vhost": "shop", "stream": "orders", "reference": "app", "user": "bob", "node": "dev", "name": "nobody",
	"super": "sales", "file": "00000000000000000001.0.seg", "exchange": "invoices", "destination": "invoices", "key": "0", "limit": "max-connections", "policy": "week",
}

// A client that follows redirects sends each call with "..", "." or nothing in place of a name.
// Nothing may change, on either port.
func TestNames_pathsThatGetShorter(t *testing.T) {
	t.Parallel()
	node := harness.StartSecure(t)
	w := rig.NewWorld(t, node.Node)
	var management []string
	for call := range managementCalls(t) {
		management = append(management, strings.Replace(call, " ", " /api/", 1))
	}
	before := w.Contents()
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer transport.CloseIdleConnections()
	for _, port := range []struct {
		at    string
		calls []string
	}{
		{node.HTTP, callsWithNames(t, node.Node)}, {"https://" + node.HTTPTLS, callsWithNames(t, node.Node)}, {node.Management, management},
	} {
		for _, call := range port.calls {
			method, path, _ := strings.Cut(call, " ")
			for _, place := range placeOfName.FindAllString(path, -1) {
				for _, short := range []string{"..", ".", "x/..", "../..", "x//y"} {
					unclean := placeOfName.ReplaceAllStringFunc(strings.Replace(path, place, short, 1), func(p string) string { return usual[strings.Trim(p, "{}")] })
					node.Request(method, port.at+unclean, `{}`, harness.Through(transport)).Want(t, http.StatusBadRequest, "unclean_path")
				}
			}
			if now := w.Contents(); len(rig.Changed(before, now)) > 0 {
				t.Fatalf("%s at %s has changed %s", call, port.at, rig.Changed(before, now))
			}
		}
	}
}

// An effect is what a call changes when one position has an odd name and the others have usual
// names. It is a key with NAME for the odd name. An effect without a position changes nothing.
type effect map[string][]string

// calls have a body, and an effect on things with odd names. Every call of the API
// with a name in it must be here.
var calls = map[string]struct {
	effect effect
	body   func(round int) any // changes from round to round, so that it has an effect each time
}{
	"DELETE /api/v1/cluster/members/{node}":                        {},
	"DELETE /api/v1/cluster/members/{node}/drain":                  {},
	"DELETE /api/v1/connections/{name}":                            {},
	"DELETE /api/v1/permissions/{vhost}/{user}":                    {effect: effect{"user": {rig.EntryKey("permission", "shop", "NAME")}}},
	"DELETE /api/v1/streams/{vhost}/{stream}":                      {effect: effect{"stream": {rig.EntryKey("stream", "shop", "NAME")}}},
	"DELETE /api/v1/streams/{vhost}/{stream}/replicas/{node}":      {},
	"DELETE /api/v1/streams/{vhost}/{stream}/tracking/{reference}": {effect: effect{"reference": {rig.EntryKey("offset", "shop", "orders", "NAME")}}},
	"DELETE /api/v1/super-streams/{vhost}/{super}":                 {effect: effect{"super": {rig.EntryKey("super", "shop", "NAME"), rig.EntryKey("stream", "shop", "NAME-0")}}},
	"GET /api/v1/super-streams/{vhost}/{super}":                    {},
	"GET /api/v1/super-streams/{vhost}/{super}/route":              {},
	"POST /api/v1/super-streams/{vhost}/{super}/grow":              {body: always(admin.GrowSuperStream{Partitions: 1})}, // each has one already
	"DELETE /api/v1/topic-permissions/{vhost}/{user}":              {},
	"PUT /api/v1/topic-permissions/{vhost}/{user}":                 {body: always(admin.TopicPatterns{Exchange: "amq.topic"})}, // the contents leave it out
	"DELETE /api/v1/users/{user}":                                  {effect: effect{"user": {rig.EntryKey("user", "NAME"), rig.EntryKey("permission", "shop", "NAME")}}},
	"DELETE /api/v1/vhosts/{vhost}":                                {effect: effect{"vhost": {rig.EntryKey("vhost", "NAME"), rig.EntryKey("permission", "NAME", "guest"), rig.EntryKey("permission", "NAME", "bob")}}},
	"GET /api/v1/cluster/members/{node}/stop":                      {},
	"GET /api/v1/streams/{vhost}/{stream}":                         {},
	"GET /api/v1/streams/{vhost}/{stream}/replicas":                {},
	"GET /api/v1/streams/{vhost}/{stream}/retention":               {},
	"GET /api/v1/streams/{vhost}/{stream}/segments":                {},
	"GET /api/v1/streams/{vhost}/{stream}/segments/{file}/chunks":  {},
	"GET /api/v1/streams/{vhost}/{stream}/tracking":                {},
	"GET /api/v1/streams/{vhost}/{stream}/tracking/{reference}":    {},
	"GET /api/v1/streams/{vhost}/{stream}/lag/{reference}":         {},
	"GET /console/streams/{vhost}/{stream}/history":                {},
	"GET /console/streams/{vhost}/{stream}/messages":               {},
	"POST /api/v1/streams/{vhost}/{stream}/groups/activate":        {body: always(admin.ActivateGroup{Group: "g"})},
	"POST /api/v1/streams/{vhost}/{stream}/repair":                 {},
	"POST /api/v1/streams/{vhost}/{stream}/retention/run":          {},
	"POST /api/v1/streams/{vhost}/{stream}/trim":                   {body: always(admin.TrimRequest{BeforeOffset: new(uint64(0))})},
	"POST /api/v1/streams/{vhost}/{stream}/tracking/copy":          {body: always(admin.CopyOffset{From: "app", To: "copy"})},
	"POST /api/v1/streams/{vhost}/{stream}/tracking/expire":        {body: always(admin.ExpireOffsets{OlderThanMS: 1})},
	"POST /api/v1/streams/{vhost}/{stream}/verify":                 {},
	"PUT /api/v1/cluster/members/{node}/drain":                     {},
	"PUT /api/v1/permissions/{vhost}/{user}":                       {effect{"user": {rig.EntryKey("permission", "shop", "NAME")}, "vhost": {rig.EntryKey("permission", "NAME", "bob")}}, func(round int) any { return admin.Patterns{Read: fmt.Sprint("round", round)} }},
	"PUT /api/v1/streams/{vhost}/{stream}/leader":                  {body: always(admin.LeaderRequest{Node: "dev"})},
	"DELETE /api/v1/streams/{vhost}/{stream}/pin":                  {},
	"PUT /api/v1/streams/{vhost}/{stream}/replicas/{node}":         {},
	"PUT /api/v1/streams/{vhost}/{stream}/retention":               {effect{"stream": {rig.EntryKey("stream", "shop", "NAME")}}, func(round int) any { return map[string]string{"max-age": fmt.Sprint(round+1, "D")} }},
	"PUT /api/v1/streams/{vhost}/{stream}/tracking/{reference}":    {effect{"reference": {rig.EntryKey("offset", "shop", "orders", "NAME")}, "stream": {rig.EntryKey("offset", "shop", "NAME", "app")}}, func(round int) any { at := uint64(round + 1); return admin.SetOffset{Offset: &at} }},
	"DELETE /api/v1/users/{user}/limits":                           {}, // none is set yet
	"GET /api/v1/users/{user}/limits":                              {},
	"PUT /api/v1/users/{user}/limits":                              {effect{"user": {rig.EntryKey("user", "NAME")}}, func(round int) any { return admin.Limits{"max-connections": int64(round)} }},
	"DELETE /api/v1/vhosts/{vhost}/limits":                         {}, // none is set yet
	"DELETE /api/v1/vhosts/{vhost}/protection":                     {}, // none is protected yet
	"PUT /api/v1/vhosts/{vhost}/protection":                        {}, // the contents leave it out
	"GET /api/v1/vhosts/{vhost}/limits":                            {},
	"PUT /api/v1/vhosts/{vhost}/limits":                            {effect{"vhost": {rig.EntryKey("vhost", "NAME")}}, func(round int) any { return admin.Limits{"max-connections": int64(round)} }},
	"PUT /api/v1/users/{user}/password":                            {body: always(admin.Secret{Password: "other"})}, // contents has bob's alone
	"PUT /api/v1/users/{user}/tags":                                {effect{"user": {rig.EntryKey("user", "NAME")}}, func(round int) any { return admin.UserTags{Tags: admin.Tags[1 : 2+round]} }},
}

func always(body any) func(int) any { return func(int) any { return body } }

// Each call of the API gets each odd name in each position, in its path and in its query. It may
// change only the thing with that name.
func TestNames_overHTTP(t *testing.T) {
	t.Parallel()
	w := rig.NewWorld(t, harness.Start(t))
	described, is := callsWithNames(t, w.Node), w.Contents()
	for _, call := range slices.Sorted(maps.Keys(calls)) {
		if !slices.Contains(described, call) {
			t.Errorf("%s is no call of the API any more: take it out of this test", call)
		}
	}
	for _, call := range described {
		c, ok := calls[call]
		if !ok {
			t.Errorf("%s takes a name: say in this test what it changes", call)
			continue
		}
		method, path, _ := strings.Cut(call, " ")
		for round, address := range []func(map[string]string) string{
			func(names map[string]string) string {
				return placeOfName.ReplaceAllStringFunc(path, func(p string) string { return rig.InPath(names[strings.Trim(p, "{}")]) })
			},
			func(names map[string]string) string { return inQuery(path, names) },
		} {
			var body []byte
			if c.body != nil {
				body, _ = json.Marshal(c.body(round))
			}
			for _, found := range placeOfName.FindAllStringSubmatch(path, -1) {
				place := found[1]
				before, want := w.Add(is, odd...), []string{}
				for _, name := range odd {
					names := maps.Clone(usual)
					names[place] = name
					answer := w.Node.Request(method, address(names), body)
					effects := c.effect[place]
					if !rig.ValidName(name) && place != "reference" {
						effects = nil
					}
					if answer.Err != nil || answer.Status >= 500 || len(effects) > 0 && answer.Status >= 300 {
						t.Error(answer)
					}
					for _, k := range effects {
						want = append(want, named(k, name))
					}
				}
				is = w.Contents()
				want = slices.DeleteFunc(want, func(k string) bool { return before[k] == "" && is[k] == "" }) // was not there
				slices.Sort(want)
				if got := rig.Changed(before, is); !slices.Equal(got, want) {
					t.Fatalf("%s with odd names for its %s (%s) changes\n%s, want\n%s", call, place, address(usual), got, want)
				}
			}
		}
	}
}

// named puts a name into a key.
func named(k, name string) string {
	return strings.NewReplacer(`"NAME"`, fmt.Sprintf("%q", name), `"NAME-0"`, fmt.Sprintf("%q", name+"-0")).Replace(k)
}

// inQuery is the address of a call with its names in the query, by the rule that
// the API describes.
func inQuery(path string, names map[string]string) string {
	query := url.Values{}
	short := regexp.MustCompile(`/([\w-]+?)s?((?:/\{\w+\})+)`).ReplaceAllStringFunc(path, func(part string) string {
		for _, p := range placeOfName.FindAllStringSubmatch(part, -1) {
			query.Set(p[1], names[p[1]])
		}
		one, _, _ := strings.Cut(part, "/{")
		if one == "/tracking" {
			return "/reference"
		}
		return strings.TrimSuffix(one, "s")
	})
	return short + "?" + query.Encode()
}
