package broker_test

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire"
)

// A client may create a stream through one node and delete it through another at once.
func TestDelete_onALaggingNode(t *testing.T) {
	for name, request := range map[string]wire.Command{
		"stream":       &wire.Delete{Correlation: 1, Stream: "s"},
		"super stream": &wire.DeleteSuperStream{Correlation: 1, Name: "super"},
	} {
		t.Run(name, func(t *testing.T) {
			h := serve(t, nil)
			n, p := h.fakeNode, h.open(t)
			n.lag(vhost("unseen"))
			p.wantCode(p.ask(request), wire.CodeStreamNotAvailable)
			n.catchesUp(t)
			p.wantCode(p.ask(request), wire.CodeStreamDoesNotExist)

			n.mu.Lock()
			n.catchingUp = func() {
				missed := broker.CreateSuperStream{VHost: "/", Name: "super", Partitions: []catalog.Partition{{Stream: "part"}}}
				err := n.CreateStream(t.Context(), broker.CreateStream{VHost: "/", Name: "s"})
				if err := errors.Join(err, n.CreateSuperStream(t.Context(), missed)); err != nil {
					t.Error(err)
				}
			}
			n.mu.Unlock()
			p.wantCode(p.ask(request), wire.CodeOK)
		})
	}
}

// Clients connect to other nodes right after a create, and give up on "does not exist".
func TestNewStream_onALaggingNode(t *testing.T) {
	for name, request := range map[string]wire.Command{
		"publisher":    &wire.DeclarePublisher{Correlation: 1, Stream: "s"},
		"subscription": &wire.Subscribe{Correlation: 1, Stream: "s", Offset: wire.FromOffset(0)},
	} {
		t.Run(name, func(t *testing.T) {
			h := serve(t, nil)
			n, p := h.fakeNode, h.open(t)
			n.lag(vhost("unseen"))
			p.wantCode(p.ask(request), wire.CodeStreamNotAvailable)
			n.catchesUp(t)
			p.wantCode(p.ask(request), wire.CodeStreamDoesNotExist)

			n.mu.Lock()
			n.catchingUp = func() {
				if err := n.CreateStream(t.Context(), broker.CreateStream{VHost: "/", Name: "s"}); err != nil {
					t.Error(err)
				}
			}
			n.mu.Unlock()
			p.wantCode(p.ask(request), wire.CodeOK)
		})
	}
}
