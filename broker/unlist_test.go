package broker_test

import (
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/wire"
)

// The client keeps its socket open in each case, so the broker is still waiting for it.
func TestConnections_unlistedBeforeTheClientKnows(t *testing.T) {
	for name, end := range map[string]func(*server, *peer){
		"by the client": func(_ *server, p *peer) {
			p.wantCode(p.ask(&wire.Close{Correlation: p.next(), Code: wire.CodeOK}), wire.CodeOK)
		},
		"by the broker": func(_ *server, p *peer) {
			p.write(wireFrame(0x7777, 1))
			p.await(wire.KeyClose)
		},
		"by an operator": func(h *server, _ *peer) { h.broker.CloseConnection(h.broker.Connections()[0].Name, "") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := serve(t, nil)
				p := h.open(t)
				p.create("s")
				end(h, p)
				if listed := h.broker.Connections(); len(listed) > 0 {
					t.Errorf("still listed: %+v", listed)
				}
			})
		})
	}
}
