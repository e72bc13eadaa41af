package definitions

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

// superStreamsFile has super streams of so many partitions.
func superStreamsFile(t *testing.T, partitions int, names ...string) []byte {
	type object = map[string]any
	file := map[string][]object{}
	for _, name := range names {
		file["exchanges"] = append(file["exchanges"], object{"name": name, "type": "direct", "durable": true, "arguments": object{"x-super-stream": true}})
		for i := range partitions {
			stream := fmt.Sprint(name, "-", i)
			file["queues"] = append(file["queues"], object{"name": stream, "durable": true, "arguments": object{"x-queue-type": "stream"}})
			file["bindings"] = append(file["bindings"], object{
				"source": name, "destination": stream, "destination_type": "queue", "routing_key": fmt.Sprint(i), "arguments": object{"x-stream-partition-order": i},
			})
		}
	}
	text, err := json.Marshal(file)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// A client that sees only some partitions hashes its keys over those, until it asks again.
func TestPlan_bindsAllPartitionsAtOnce(t *testing.T) {
	for _, row := range []struct {
		before, after int
		want          []int // the numbers of partitions that clients can see
	}{
		{after: 48, want: []int{48}},
		{before: 2, after: 5, want: []int{2, 5}},
	} {
		first, _ := plan(t, superStreamsFile(t, row.before, "orders", "refunds"), newCluster("0.10.0"), asGuest)
		state := first.state
		p, report := plan(t, superStreamsFile(t, row.after, "orders", "refunds"), state, asGuest)
		seen := map[string][]int{}
		applied := 0
		for _, s := range p.steps {
			var result catalog.Result
			if state, result, _ = state.Do(catalog.Command{Body: s.command}); result.Err() != nil {
				t.Fatal(result.Err())
			}
			applied += s.entries
			for x := range state.SuperStreamsOf("/") {
				if len(x.Partitions) > 0 {
					seen[x.Name] = slices.Compact(append(seen[x.Name], len(x.Partitions)))
				}
			}
		}
		if !slices.Equal(seen["orders"], row.want) || !slices.Equal(seen["refunds"], row.want) || applied != len(p.Report.With(Created)) {
			t.Errorf("%+v: clients see %v partitions, and the steps cover %d entries of\n%s", row, seen, applied, report)
		}
	}
}
