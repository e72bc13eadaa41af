//go:build cases

package streams

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A stream is deleted and created again while a consumer has lost its node. The old offsets mean
// nothing in the new stream, so the consumer says so and exits without storing one.
func TestConsume_streamMadeAgain(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	n.Run(t, "stream", "create", "orders").Want(0)
	publish := func(lines int) {
		t.Helper()
		in := strings.NewReader(strings.Repeat("line\n", lines))
		if c := harness.StartCommand(t, in, "publish", "orders", "--stream", n.Stream); c.Wait(rig.UsableWithin) != 0 {
			t.Fatal(c.Err())
		}
	}
	publish(100)
	reading := harness.StartCommand(t, nil, "consume", "orders", "-f", "--name", "demo", "--offset", "first", "--stream", n.Stream)
	rig.Eventually(t, "V10: all lines are read", func() bool { return strings.Count(reading.Out(), "\n") == 100 })

	there := n.Stream
	n.Stop()
	n.Stream = "localhost:0" // the reader finds nobody until all is done
	n.Restart()
	n.Run(t, "stream", "delete", "orders", "--yes").Want(0)
	n.Run(t, "stream", "create", "orders").Want(0)
	publish(10)
	n.Stop()
	n.Stream = there
	n.Restart()

	if code := reading.Wait(rig.UsableWithin); code != 3 || !strings.Contains(reading.Err(), "deleted and created again") {
		t.Errorf("exit %d: %s", code, reading.Err())
	}
	if got := strings.Count(reading.Out(), "\n"); got != 100 {
		t.Errorf("I29: %d lines were read", got)
	}
	again := harness.StartCommand(t, nil, "consume", "orders", "--name", "demo", "--stream", n.Stream)
	if code := again.Wait(rig.UsableWithin); code != 0 || strings.Count(again.Out(), "\n") != 10 {
		t.Errorf("V10: the next run: exit %d, %d lines: %s", code, strings.Count(again.Out(), "\n"), again.Err())
	}
}
