package goclient

import (
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// consumeNext starts a consumer of "orders" at next, unless its reference has a place.
func (c amqpChannel) consumeNext(reference string) <-chan amqp091.Delivery {
	c.t.Helper()
	harness.Must(c.t, c.Qos(100, 0, false))
	deliveries, err := c.Consume("orders", "", false, false, false, false, amqp091.Table{"x-stream-offset-reference": reference})
	harness.Must(c.t, err)
	return deliveries
}

func wantResumeAt(t *testing.T, n *harness.Node, reference string, offset int64) {
	t.Helper()
	c := openAMQP(t, n)
	if got := await(t, c.consumeNext(reference), "a delivery to "+reference).Headers["x-stream-offset"]; got != offset {
		t.Errorf("%s resumes at %v, want %d", reference, got, offset)
	}
	harness.Must(t, c.conn.Close())
}

// "early" starts in an empty stream, and "late" after two messages. Neither ever acks.
func TestAMQP_startSurvives(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, withAMQP)
	rig.Site{T: t, Node: cluster.Nodes[0]}.Run("stream create orders")
	leader := cluster.Leader("orders")
	a := rig.Site{T: t, Node: cluster.Others(leader)[0]}
	a.Run("user add mover --tags administrator")
	c := openAMQP(t, a.Node)
	for _, reference := range []string{"early", "late"} {
		c.consumeNext(reference)
		c.publish("", "orders", amqp091.Publishing{})
		c.publish("", "orders", amqp091.Publishing{})
	}
	leader.Kill()
	rig.Retry(t, time.Minute, func() error {
		return a.Call("GET", "/api/v1/streams/%2F/orders/tracking", nil, new([]admin.TrackingEntry))
	})
	check := func(t *testing.T, s rig.Site) {
		t.Helper()
		wantResumeAt(t, s.Node, "early", 0)
		wantResumeAt(t, s.Node, "late", 2)
		if r := rig.GetJSON[admin.TrackingEntry](t, s.Node, "/api/v1/streams/%2F/orders/tracking/early"); r.State != admin.StateUnstored || r.Value != 0 || *r.Lag != 4 || r.Ahead {
			t.Errorf("operators see %+v", r)
		}
		if offset, err := s.Connect().QueryOffset(t.Context(), "early", "orders"); err == nil {
			t.Errorf("a stream client gets the offset %d", offset)
		}
	}
	check(t, a)
	from := "mirror create dr --from-http=" + strings.Replace(a.HTTP, "//", "//mover@", 1)
	backup := t.TempDir()
	a.Run("backup", backup)

	t.Run("restore", func(t *testing.T) {
		b := rig.Site{T: t, Node: harness.Start(t, withAMQP)}
		b.Run("restore", backup)
		check(t, b)
		b.Run("tracking set orders late first --yes")
		b.Run("tracking copy orders early twin")
		b.Kill()
		b.Restart()
		for _, reference := range []string{"early", "late", "twin"} {
			wantResumeAt(t, b.Node, reference, 0)
		}
		b.Expect(2, "--yes", "tracking set orders early next")
		b.Run("super create empty --partitions 2")
		b.Run("tracking set empty early first")
		b.Expect(0, "unstored", "tracking get empty-1 early")
		b.Run("tracking delete orders early --yes")
		b.Expect(3, "early", "tracking get orders early")
	})
	t.Run("mirror", func(t *testing.T) {
		b := rig.Site{T: t, Node: harness.Start(t, withAMQP)}
		b.Run(from)
		b.Await("orders", mirror.CaughtUp, 4)
		check(t, b)
		b.Run("mirror promote dr --force")
		check(t, b)
	})
}
