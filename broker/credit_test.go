package broker_test

import (
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/wire"
)

func TestCredit_isSigned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serve(t, nil)
		p := h.open(t)
		p.create("s")
		p.subscribe(0, "s", first, 3)
		for _, step := range []struct{ credit, want int }{{-1, 2}, {-32768, 0}, {-1, 0}, {1, 1}} {
			p.send(&wire.Credit{Credit: uint16(step.credit)})
			synctest.Wait()
			if got := h.broker.Connections()[0].Consumers[0].Credits; got != step.want {
				t.Fatalf("%d credits after %d, want %d", got, step.credit, step.want)
			}
		}
		h.fill(t, "s", 1, 1)
		p.wantDeliver()
		p.wantSilence()
	})
}
