//go:build cases

package mirrors

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The steps are those of docs/reference/mirrors.md. Each definition is on one site, or on both with equal or different values.
func TestReplace_canBeUndone(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			a, b := withFiveOrders(t)
			b.Run("stream create orders")
			harness.Must(t, send(b, "guest", "%2F", "orders", "live"))
			defineRandomly(a, random)
			defineRandomly(b, random)
			saved, before := exportEntries(b)
			b.Run("mirror create back --all --replace", from(a))

			b.Run("mirror delete back")
			for policy := range strings.FieldsSeq(b.Run("policy list -o name")) {
				b.Run("policy delete --yes", policy)
			}
			b.Run("stream delete orders.before-failback --yes")
			b.Run("stream delete orders --yes")
			b.Run("stream undelete orders.before-failback --as orders")
			b.Run("import definitions --accept retention", saved)

			_, after := exportEntries(b)
			for _, entry := range before {
				if !slices.Contains(after, entry) {
					t.Errorf("the site has lost %s", entry)
				}
			}
			harness.Must(t, send(b, "guest", "%2F", "orders", "again"))
			same(t, "R3: the messages", int(describe(b, "orders").Messages), 2)
		})
	}
}

func defineRandomly(s rig.Site, random *rand.Rand) {
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	for range 3 {
		user := pick("ann", "bob", "app")
		exchange := pick("eu", "us", "asia")
		addUser(s, user, pick("one", "two"), pick("management", "monitoring"))
		put(s, "permissions/%2F/"+user, object{"configure": "", "write": pick("", ".*"), "read": pick("^orders$", ".*")})
		put(s, "exchanges/%2F/"+exchange, object{"type": "topic", "durable": true})
		s.Run("exchange bind --yes", pick(exchange, "amq.topic"), "orders", "--binding-key", pick("new", "paid", "#"))
		s.Run("policy set --yes", pick("keep", "limit"), pick("^orders$", "^other$"), "--max-age", pick("7d", "30d"))
	}
}

// exportEntries exports a site's definitions, and returns each of them as text.
func exportEntries(s rig.Site) (file string, entries []string) {
	file = s.T.TempDir() + "/definitions.json"
	s.Run("export definitions", file)
	text, err := os.ReadFile(file)
	harness.Must(s.T, err)
	var sections object
	harness.Must(s.T, json.Unmarshal(text, &sections))
	for name, section := range sections {
		list, _ := section.([]any) // the others are versions
		for _, entry := range list {
			entries = append(entries, fmt.Sprint(name, " ", entry))
		}
	}
	return file, entries
}
