package goclient

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/ha"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// environmentOf connects to the given nodes, or in load-balancer mode to the port front.
func environmentOf(t *testing.T, addrs []string, front int) *stream.Environment {
	t.Helper()
	options := stream.NewEnvironmentOptions()
	if front != 0 {
		addrs = []string{fmt.Sprintf("localhost:%d", front)}
		options.SetAddressResolver(stream.AddressResolver{Host: "localhost", Port: front})
	}
	var uris []string
	for _, addr := range addrs {
		uris = append(uris, "rabbitmq-stream://guest:guest@"+addr)
	}
	env, err := stream.NewEnvironment(options.SetUris(uris))
	if err != nil {
		t.Fatalf("connect: %v", err)
	}
	t.Cleanup(func() {
		if !env.IsClosed() {
			_ = env.Close() // its node may be gone
		}
	})
	return env
}

// recoveryMax is five times the 30 s in which reliable clients should recover. Their own backoff
// takes up to 22 s.
const recoveryMax = 150 * time.Second

// application is a reliable producer and a reliable consumer on a stream of their own.
type application struct {
	name      string
	producer  *ha.ReliableProducer
	consumer  *ha.ReliableConsumer
	confirmed atomic.Int64 // the highest publishing id
	received  atomic.Int64 // the number of messages
}

func startApplication(t *testing.T, env *stream.Environment, leader *harness.Node, name string) *application {
	t.Helper()
	conn := dial(t, leader)
	defer conn.Close()
	err := conn.Create(t.Context(), name, map[string]string{"queue-leader-locator": "client-local"})
	if err != nil {
		t.Fatal(err)
	}
	a := &application{name: name}
	a.producer, err = ha.NewReliableProducer(env, name, stream.NewProducerOptions().SetProducerName(name).SetClientProvidedName(name),
		func(list []*stream.ConfirmationStatus) {
			for _, c := range list {
				if c.IsConfirmed() {
					a.confirmed.Store(max(a.confirmed.Load(), c.GetPublishingId()))
				}
			}
		})
	if err != nil {
		t.Fatal(err)
	}
	a.startConsumer(t, env)
	return a
}

func (a *application) startConsumer(t *testing.T, env *stream.Environment) {
	t.Helper()
	var err error
	a.consumer, err = ha.NewReliableConsumer(env, a.name, stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.First()),
		func(_ stream.ConsumerContext, m *amqp.Message) {
			if want := body(int(a.received.Add(1))); string(m.GetData()) != string(want) {
				t.Errorf("%s: got %q, want %q", a.name, m.GetData(), want)
			}
		})
	if err != nil {
		t.Fatal(err)
	}
}

// exchange resends the messages 1 to n until they are confirmed, and waits for their delivery.
func (a *application) exchange(t *testing.T, n int64) {
	t.Helper()
	var batch []message.StreamMessage
	for i := range n {
		batch = append(batch, amqp.NewMessage(body(int(i+1))))
		batch[i].SetPublishingId(i + 1)
	}
	var sent time.Time
	rig.Within(t, a.name+" gets confirms", recoveryMax, func() bool {
		if a.confirmed.Load() < n && a.producer.IsOpen() && time.Since(sent) > time.Second {
			sent = time.Now()
			_ = a.producer.BatchSend(batch) // it may fail while the producer reconnects
		}
		return a.confirmed.Load() == n
	})
	rig.Within(t, a.name+" gets messages", recoveryMax, func() bool { return a.received.Load() == n })
}

func dial(t *testing.T, n *harness.Node) *client.Conn {
	t.Helper()
	conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream, Name: "test"})
	if err != nil {
		t.Fatalf("dial node %s: %v", n.Name, err)
	}
	return conn
}

// TestReliable_kills kills the node that leads the streams and the metadata. Reliable clients must
// recover by themselves, whether they know all nodes, a load balancer, or only the dead node. The
// clients of a stream that is deleted meanwhile must give up.
func TestReliable_kills(t *testing.T) {
	t.Parallel() // It mostly waits for the client's backoff.
	c := harness.StartCluster(t, 3)
	victim, addrs := c.MetaLeader(), c.Addrs()
	all := startApplication(t, environmentOf(t, c.Addrs(), 0), victim, "all-addresses")
	one := startApplication(t, environmentOf(t, []string{victim.Stream}, 0), victim, "one-address")
	balanced := startApplication(t, environmentOf(t, nil, harness.StartBalancer(t, func() []string { return addrs })), victim, "balanced")
	doomed := startApplication(t, environmentOf(t, c.Addrs(), 0), victim, doomedName)
	for _, a := range []*application{all, one, balanced} {
		a.exchange(t, 20)
		defer a.producer.Close()
		defer a.consumer.Close()
	}

	victim.Kill()
	deleteDoomed(t, c.Others(victim))
	all.exchange(t, 40)
	balanced.exchange(t, 40)
	c.Restart(victim)
	one.exchange(t, 40)
	awaitGivenUp(t, doomed, victim)

	leader := c.Leader(balanced.name)
	var list admin.Across[admin.Connection]
	if err := leader.Call("GET", "/api/v1/connections?node="+leader.Name, nil, &list); err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(list.Items, func(c admin.Connection) bool {
		return c.Properties["connection_name"] == balanced.name && c.Publishers > 0
	}) {
		t.Errorf("the producer behind the load balancer is not on the leader %s", leader.Name)
	}
}
