package goclient

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/ha"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// toldWithin is how soon a node that is cut off must tell its clients.
const toldWithin = 10 * time.Second

// TestCutOff_clientsGoOn cuts a node off for good. It leads the streams and the metadata, has all
// clients, and is their first address. So the Go client's locator stays with it.
func TestCutOff_clientsGoOn(t *testing.T) {
	t.Parallel() // It mostly waits for the client's backoff.
	c, network := harness.StartPartitionable(t, 3, withAMQP, "--leaders-balance", "off")
	victim := c.MetaLeader()
	others := c.Others(victim)
	addrs := []string{victim.Stream, others[0].Stream, others[1].Stream}

	// The Go client reads from a follower, so the node leads one stream and follows the other.
	env := environmentOf(t, addrs, 0)
	leading := startApplication(t, env, victim, "leading")
	following := followOn(t, env, victim, others[0])
	for _, a := range []*application{leading, following} {
		a.exchange(t, 20)
		defer a.producer.Close()
		defer a.consumer.Close()
	}
	publisher, consumer := openAMQP(t, victim), openAMQP(t, victim)
	publisher.declare("amqp")
	victim.Run(t, "replica", "transfer", "amqp", victim.Name).Want(0)
	publisher.publish("", "amqp", amqp091.Publishing{Body: []byte("0")})
	first := await(t, consumer.consume("amqp", "c"), "a delivery")
	harness.Must(t, first.Ack(false))
	cancelled := consumer.NotifyCancel(make(chan string, 1))

	for _, n := range others {
		network.CutBoth(victim, n)
	}
	cutAt := time.Now()
	waiting, err := publisher.PublishWithDeferredConfirm("", "amqp", false, false, amqp091.Publishing{Body: []byte("1")})
	harness.Must(t, err)
	awaitTold(t, cutAt, map[string]func() bool{
		"the Go producer":    func() bool { return leading.producer.GetStatus() != ha.StatusOpen },
		"the Go consumer":    func() bool { return following.consumer.GetStatus() != ha.StatusOpen },
		"the AMQP publisher": publisher.conn.IsClosed,
		"the AMQP consumer":  consumer.conn.IsClosed,
	})
	if tag := <-cancelled; tag != "" || waiting.Acked() {
		t.Errorf("%q is cancelled, or the node has confirmed a message alone: %v", tag, waiting.Acked())
	}
	wantCutOff(t, victim, "amqp", "following", "leading")

	// An AMQP application reconnects to its next address, and repeats what is not confirmed.
	next := openAMQP(t, others[0])
	next.publish("", "amqp", amqp091.Publishing{Body: []byte("1")})
	for deliveries := next.consume("amqp", "c"); string(await(t, deliveries, "a delivery").Body) != "1"; {
	}
	amqpAfter := time.Since(cutAt)
	leading.exchange(t, 40)
	following.exchange(t, 40)
	t.Logf("FIGURE %s: AMQP went on after %d ms; the Go client, with its own pauses of up to 22 s, after %d ms",
		t.Name(), amqpAfter.Milliseconds(), time.Since(cutAt).Milliseconds())
}

// followOn starts an application whose consumer is on a follower. The client picks one at random.
func followOn(t *testing.T, env *stream.Environment, follower, leader *harness.Node) *application {
	t.Helper()
	a := startApplication(t, env, leader, "following")
	rig.Eventually(t, "the consumer is on "+follower.Name, func() bool {
		consumers := rig.GetJSON[admin.Across[admin.Consumer]](t, follower, "/api/v1/consumers?node="+follower.Name).Items
		if slices.ContainsFunc(consumers, func(c admin.Consumer) bool { return c.Stream == a.name }) {
			return true
		}
		_ = a.consumer.Close() // it has read nothing
		a.startConsumer(t, env)
		return false
	})
	return a
}

// awaitTold waits until each client has heard of the cut, and prints when.
func awaitTold(t *testing.T, cutAt time.Time, clients map[string]func() bool) {
	t.Helper()
	var times []string
	for tick := time.Tick(20 * time.Millisecond); len(clients) > 0; <-tick {
		for name, told := range clients {
			if told() {
				times = append(times, name+" after "+strconv.FormatInt(time.Since(cutAt).Milliseconds(), 10)+" ms")
				delete(clients, name)
			} else if time.Since(cutAt) > toldWithin {
				t.Fatalf("%s has heard nothing within %v; told: %q", name, toldWithin, times)
			}
		}
	}
	t.Logf("FIGURE %s: a node that is cut off told %s; limit %d ms", t.Name(), strings.Join(times, ", "), toldWithin.Milliseconds())
}

// wantCutOff checks that a node names no leader, says why, and is readable all the same.
func wantCutOff(t *testing.T, n *harness.Node, streams ...string) {
	t.Helper()
	conn := dial(t, n)
	defer conn.Close()
	blocked := rig.GetJSON[admin.Cluster](t, n, "/api/v1/cluster").Blocked
	for _, name := range streams {
		if !slices.ContainsFunc(blocked, func(b admin.BlockedStream) bool { return b.Name == name }) {
			t.Errorf("its status does not name %s: %+v", name, blocked)
		}
		if leader, err := conn.Leader(t.Context(), name); err == nil {
			t.Errorf("it names %s as the leader of %s", leader, name)
		}
	}
	err := n.Call("POST", "/console/streams/%2F/"+streams[0]+"/messages", map[string]string{"body": "text"}, nil)
	if err == nil || !strings.Contains(err.Error(), "no quorum confirms") {
		t.Errorf("publishing over HTTP: %v", err)
	}
	if got := n.Run(t, "consume", "leading", "--offset", "first", "--count", "20").Want(0); strings.Count(got, "\n") != 20 {
		t.Errorf("consume prints %q", got)
	}
}
