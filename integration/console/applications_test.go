package console

import (
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

func TestHealth_showsAnApplicationsProblemOnItsRow(t *testing.T) {
	t.Parallel()
	b, n := startBrowser(t), harness.Start(t)
	conn := rig.Dial(t, n)
	harness.Must(t, conn.Create(t.Context(), "orders", map[string]string{"x-message-ttl": "1000"}))
	for id, name := range []string{"billing", "billing", "sound"} {
		_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
			Stream: "orders", Offset: wire.FromOffset(0), Deliver: func(*client.Delivery) {},
			Properties: map[string]string{"name": name, "filter.0": []string{"eu", "us", "eu"}[id]},
		})
		harness.Must(t, err)
	}
	b.do("connect", n.HTTP)
	b.do("signIn", "guest", "guest")
	b.do("applicationProblems")
}
