package mirror

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

// RabbitMQ 3.13 tells the policy in force only with its statistics, which may be off.
func TestOffer_neverGuessesTheShorterOfTiedPolicies(t *testing.T) {
	const file = `{"queues": [{"name": "s", "type": "stream"}], "policies": [
		{"name": "a", "pattern": "s", "priority": 1, "definition": {"max-age": "7D", "max-length-bytes": 100}},
		{"name": "b", "pattern": "s", "priority": 1, "definition": {"max-age": "1h", "max-length-bytes": 900}},
		{"name": "elsewhere", "pattern": "x", "priority": 1, "definition": {"max-age": "99D"}},
		{"name": "outranked", "pattern": "s", "definition": {"max-age": "99D"}}]}`
	for withStatistics, want := range map[string]string{
		`{"max-age": "7D", "max-length-bytes": 100}`: "7D 100 false",
		`{"max-age": "1h", "max-length-bytes": 900}`: "1h 900 false",
		`null`: "7D 900 true",
		`{}`:   "7D 900 true",
		`bad`:  "7D 900 true",
	} {
		s := sourceInMemory(t, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/api/definitions":
				fmt.Fprint(w, file)
			case r.URL.Query().Has("disable_stats"):
				fmt.Fprint(w, `[{"vhost": "/", "name": "s"}]`)
			default:
				fmt.Fprintf(w, `[{"vhost": "/", "name": "s", "effective_policy_definition": %s}]`, withStatistics)
			}
		})
		f := &catalog.Feed{VHost: "/", Source: catalog.FeedSource{VHost: "/", Rabbit: []string{"unused"}}}
		rabbit := &source{FeedSource: s.FeedSource, sourceCommon: s.sourceCommon, rabbit: &pool{}}
		o, err := rabbit.offer(t.Context(), f)
		if err != nil {
			t.Fatal(err)
		}
		stream := &o.streams[0]
		says := strings.Contains(stream.noteFor(&stream.Stream), `"b", "a" is in force`)
		if got := fmt.Sprint(stream.Retention().MaxAge, " ", stream.Retention().MaxLengthBytes, says); got != want {
			t.Errorf("the answer %s gives %s, want %s", withStatistics, got, want)
		}
	}
}
