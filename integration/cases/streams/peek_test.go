//go:build cases

package streams

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

func TestConsume_leavesTheOffsetOfARunningGroupAlone(t *testing.T) {
	t.Parallel()
	site := rig.Site{T: t, Node: harness.Start(t)}
	site.Run("stream create orders")
	site.StartCommand(t, strings.NewReader("a\nb\nc\n"), "publish", "orders").Finish().Want(0)
	_, err := site.Connect().Subscribe(t.Context(), client.ConsumerConfig{
		Stream: "orders", Offset: wire.FromOffset(0), Deliver: func(*client.Delivery) {},
		Properties: map[string]string{"name": "billing", "single-active-consumer": "true"},
	})
	harness.Must(t, err)

	site.Expect(terminal.Conflict, "billing", "consume orders --name billing --offset next")
	site.Expect(terminal.NotFound, "", "tracking get orders billing")

	site.Run("tracking set orders billing 0 --force")
	site.Expect(terminal.Conflict, "billing", "consume orders --name billing")
	site.Expect(0, `"value": 0`, "tracking get orders billing -o json")
	site.Expect(0, "a\nb\nc\n", "consume orders --name audit")
}
