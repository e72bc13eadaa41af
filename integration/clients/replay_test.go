package clients

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/wire/sqlfilter"
)

// Each stream client replays single messages over 2 ms, with and without coalescing. They and pika get
// exactly the matches of an expression.
func TestReplay(t *testing.T) {
	harness.LongCase(t)
	n := rig.StartDistantNode(t, stream, "--amqp-addr", nettest.FreeAddress(t))
	pika := language{name: "pika", build: pipInstall, command: python}
	for _, l := range slices.Concat(languages, []language{pika}) {
		t.Run(l.name, func(t *testing.T) {
			skipUnlessChosen(t, l.name)
			p := l.install(t)
			addr := n.AMQP
			if l.name != pika.name {
				addr = n.Addr
				n.CompareReplays(t, func(t *testing.T) func(first, end int) { return p.play(t, "consume", addr).receives })
			}
			p.env = []string{"FILTER=" + sqlfilter.Prefix + rig.ShardExpression}
			consumer := p.play(t, "consume-filtered", addr)
			for number := range rig.ReplayMessages {
				if rig.InShards(number) {
					consumer.receives(number, number+1)
				}
			}
		})
	}
}
