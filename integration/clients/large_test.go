package clients

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// These libraries send larger frames than they have agreed to, and RabbitMQ takes them.
func TestLargeFrames(t *testing.T) {
	for _, row := range []struct {
		name            string
		address         func(*harness.Node) string
		messages, bytes int
	}{
		{"rstream-1.0", func(n *harness.Node) string { return n.Stream }, 300, 10_000},
		{"amqpstorm", func(n *harness.Node) string { return n.AMQP }, 3, 200_000},
	} {
		t.Run(row.name, func(t *testing.T) {
			skipUnlessChosen(t, row.name)
			p := language{name: row.name, build: pipInstall, command: python}.install(t)
			running := p.start(t, row.name, "PORT="+portOf(t, row.address(startWithAMQP(t))))
			for range row.messages {
				running.expect("confirmed")
			}
			for n := range row.messages {
				running.expect(fmt.Sprint("message ", n, " ", n, " ", row.bytes))
			}
		})
	}
}
