package clients

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// With its default settings, each stream client reads the chunks that the heaviest packed batches become.
func TestHeaviestBatches(t *testing.T) {
	harness.LongCase(t)
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			p := installNamed(t, l.name)
			for _, shape := range rig.HeavyShapes {
				t.Run(shape.Name, func(t *testing.T) { readHeaviest(t, p, shape) })
			}
		})
	}
}

func readHeaviest(t *testing.T, p program, shape rig.HeavyShape) {
	if shape.RepeatsHeaders && p.name == javascript.name {
		t.Skip("the client crashes at such a message, whether or not it was packed; see docs/reference/compatibility.md")
	}
	n := harness.Start(t, harness.WithKafka)
	inside, end := shape.Write(t, n, stream)
	read := func(from int) {
		consumer := p.play(t, "consume", n.Stream)
		defer consumer.kill()
		for offset := from; offset < end; offset++ {
			consumer.expect(fmt.Sprintf("message %s %d %s", stream, offset, shape.Body(offset)))
		}
	}
	read(0)
	p.env = []string{fmt.Sprint("OFFSET=", inside)}
	read(inside)
}
