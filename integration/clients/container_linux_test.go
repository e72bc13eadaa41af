package clients

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// Each client publishes and consumes as guest with the development image, through a published port
// and from a second container.
func TestContainer(t *testing.T) {
	harness.LongCase(t)
	for i, l := range slices.Concat(languages, amqpLibraries) {
		t.Run(l.name, func(t *testing.T) {
			skipUnlessChosen(t, l.name)
			p, port := l.install(t), ":5552"
			if i >= len(languages) {
				port = ":5672"
			}
			for _, from := range []string{"host", "neighbour"} {
				t.Run(from, func(t *testing.T) {
					c := harness.StartContainer(t, "development", "Server startup complete")
					side := map[string]harness.Side{"host": c.Host, "neighbour": c.Neighbour}[from]
					p.command = side.Line(l.command...)
					p.env = []string{"BROKER_HOST=" + side.Address}
					p.play(t, "publish", port).publish(0, round)
					p.play(t, "consume", port).receives(0, round)
				})
			}
		})
	}
}
