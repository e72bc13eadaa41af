package goclient

import (
	"fmt"
	"testing"

	rabbithole "github.com/michaelklishin/rabbit-hole/v3"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Two policies of equal priority match each stream, and RabbitMQ 3.13 names the one in force only in its statistics.
// A promoted stream has RabbitMQ's limit, and without statistics at least that.
func TestMove_tiedPolicies(t *testing.T) {
	for _, statistics := range []bool{true, false} {
		t.Run(fmt.Sprint("statistics=", statistics), func(t *testing.T) {
			peer := startSource(t, fmt.Sprint("management_agent.disable_metrics_collector = ", !statistics))
			const streams = 8
			for i := range streams {
				name := fmt.Sprint("s", i)
				for j, policy := range []string{"a", "b"} {
					limit := map[string]any{"max-length-bytes": 1_000_000 << ((i + j) % 2)}
					peer.done(peer.PutPolicy("/", name+policy, rabbithole.Policy{Pattern: name, ApplyTo: "queues", Definition: limit}))
				}
				peer.create(name)
			}
			there := peer.limits()
			if len(there) != streams {
				t.Fatalf("RabbitMQ has the limits %v", there)
			}
			for name := range there {
				rig.Eventually(t, "the statistics name a policy", func() bool { return !statistics || must(peer.GetQueue("/", name[len("//"):])).Policy != "" })
			}
			site := rig.Site{T: t, Node: harness.StartCluster(t, 1).Nodes[0]}
			site.Expect(0, "with 8 mirrors", "mirror create old --all", peer.plain...)
			site.Run("mirror status old --wait")
			t.Log(site.Expect(0, "8 streams promoted", "mirror promote old"))
			for name, theirs := range there {
				var ours limits
				must(0, site.Call("GET", "/api/v1/streams/%2F/"+name[len("//"):]+"/retention", nil, &ours))
				if inexact := statistics && ours != theirs; inexact || ours.MaxBytes < theirs.MaxBytes {
					t.Errorf("%s has the limits %+v, and had %+v", name, ours, theirs)
				}
			}
		})
	}
}
