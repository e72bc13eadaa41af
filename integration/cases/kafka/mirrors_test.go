//go:build cases

package kafka

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

func TestMirror_throughASwitch(t *testing.T) {
	primary, a := start(t)
	standby := rig.Site{T: t, Node: harness.Start(t, harness.WithKafka)}
	rig.Site{T: t, Node: primary}.Run("user add mover --tags administrator")
	a.create("orders", 1)
	a.want(0, produce("orders", sequenced(7, 0, "a", "b")))
	a.want(0, commit("app", "orders", 1))
	standby.Run("mirror create dr --all --from-http", strings.Replace(primary.HTTP, "//", "//mover@", 1))
	standby.Await("orders-0", mirror.CaughtUp, 2)

	b := dial(t, standby.Node)
	rig.Eventually(t, "the offset is copied", func() bool { return b.allPositions("app") == "orders/0=1" })
	b.wantLog("orders", 0, "0:a 1:b")
	b.want(29, produce("orders", batch("refused")))
	b.want(29, commit("app", "orders", 2))
	for offset := range int64(3) {
		b.want(0, commit("local", "orders", offset))
		b.wantPosition("local", "orders", offset)
	}

	// A mirror may just lag, so a Fetch beyond its end waits.
	b.wantNothing("orders", 3)
	q := fetch("orders", 3)
	b.send(q)
	a.want(0, produce("orders", sequenced(7, 2, "c", "d")))
	same(t, "V10: records", listed(recordsOf(t, fetched(b.receive(q))[0])), "3:d")

	member := dial(t, primary).member("running", "range", "orders")
	member.wantJoin("orders/0")
	reader := dial(t, primary)
	for _, args := range [][]string{{"--dry-run"}, nil} {
		result := standby.Node.Run(t, append([]string{"mirror", "switch", "dr"}, args...)...)
		result.Want(0)
		says(t, new(result.Text()), "restart Kafka's clients")
	}
	member.want(25, member.heartbeat())
	member.wantClosed()
	member.conn = dial(t, primary)
	member.want(16, member.joinRequest())
	member.wantClosed()
	a = dial(t, primary)
	a.want(29, commit("new", "orders", 2))
	a.want(6, produce("orders", sequenced(7, 4, "e")))
	a.wantClosed()
	b.wantStoredAt(2, 2, "c", "d")
	b.want(0, produce("orders", sequenced(7, 4, "e")))
	b.wantLog("orders", 0, "0:a 1:b 2:c 3:d 4:e")
	b.wantPosition("app", "orders", 1)
	b.want(0, commit("app", "orders", 5))

	// A reader must reconnect too, or it would wait here for the new site's records.
	poll := fetch("orders", 4)
	poll.MaxWaitMillis = 500
	rig.Retry(t, hangs, func() error {
		reader.send(poll)
		if _, err := reader.read(hangs); err == nil {
			return errors.New("V1: the former primary keeps its reader")
		}
		return nil
	})
	dial(t, primary).wantLog("orders", 0, "0:a 1:b 2:c 3:d")
}

func TestMirror_switchToASiteWithoutThePort(t *testing.T) {
	primary, c := start(t)
	standby := rig.Site{T: t, Node: harness.Start(t)}
	rig.Site{T: t, Node: primary}.Run("user add mover --tags administrator")
	c.create("orders", 1)
	c.store("orders", "a")
	standby.Run("mirror create dr --all --from-http", strings.Replace(primary.HTTP, "//", "//mover@", 1))
	standby.Await("orders-0", mirror.CaughtUp, 1)
	result := standby.Node.Run(t, "mirror", "switch", "dr", "--dry-run")
	result.Want(0)
	says(t, new(result.Text()), "this cluster has none")
}
