package clients

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// With default settings, a handler that throws at six messages misses no other one if each is a chunk.
// With the guide's pattern, that holds for batches too.
func TestExceptions(t *testing.T) {
	harness.LongCase(t)
	const messages, failures = 60_000, 6
	singles, batches := harness.Start(t), harness.Start(t)
	for _, n := range []*harness.Node{singles, batches} {
		harness.Must(t, rig.Dial(t, n).Create(t.Context(), stream, nil))
	}
	rig.PublishSingly(t, rig.Dial(t, singles), stream, messages)
	batches.Publish(t, stream, harness.Messages(messages, rig.ShardedMessage)...)
	both := map[string]*harness.Node{"consume-unguarded": singles, "consume-failing": batches}
	roles := map[string]map[string]*harness.Node{"java": both, "python": both, "javascript": {"consume-failing": batches}}
	for _, l := range languages {
		for role, n := range roles[l.name] {
			t.Run(l.name+"/"+role, func(t *testing.T) {
				skipUnlessChosen(t, l.name)
				consumer := l.install(t).play(t, role, n.Stream)
				handled := map[string]bool{}
				for line := ""; !strings.HasSuffix(line, fmt.Sprint(" ", messages-1)); {
					line = consumer.next()
					handled[line] = true
				}
				missed := messages - failures - len(handled)
				t.Logf("FIGURE %s: %d other messages missed", t.Name(), missed)
				if missed != 0 {
					t.Fail()
				}
			})
		}
	}
}
