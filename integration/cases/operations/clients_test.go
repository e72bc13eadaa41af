//go:build cases

package operations

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// Any node lists the clients of all nodes, and can close a connection on another node. While a node
// hangs or is down, the list arrives in time and says whose clients are missing.
func TestOperators_clients(t *testing.T) {
	t.Parallel()
	o := newOperators(t)
	const messages = 100
	o.Create("orders", messages, nil)
	leader := o.Cluster.Leader("orders")
	conns := map[string]*client.Conn{}
	for _, n := range o.Cluster.Nodes {
		conns[n.Name] = connectConsumer(o, n, "orders")
	}
	writer := connectPublisher(o, leader, "orders")

	for _, at := range o.Cluster.Nodes {
		where := map[string]string{}
		for _, c := range rig.Parsed[[]admin.Connection](o, at.Run(t, "connection", "list", "-o", "json").Want(0)) {
			where[c.Properties["connection_name"]] = c.Node
		}
		for name := range conns {
			if where["reader at "+name] != name {
				t.Errorf("%s has the clients at %v", at.Name, where)
			}
		}
		published := rig.Parsed[[]admin.Publisher](o, at.Run(t, "publisher", "list", "--stream", "orders", "-o", "json").Want(0))
		if len(published) != 1 || published[0].Reference != "writer" || published[0].Node != leader.Name || published[0].Confirmed != messages {
			t.Errorf("%s has the publishers %+v", at.Name, published)
		}
		rig.Eventually(o.T, "M4: every reader has read all", func() bool {
			read := 0
			for _, c := range rig.Parsed[[]admin.Consumer](o, at.Run(t, "consumer", "list", "--group", "app", "-o", "json").Want(0)) {
				if c.Lag != nil && *c.Lag == 0 && c.Consumed == 2*messages && c.Reference == "app" {
					read++
				}
			}
			return read == len(conns)
		})
	}

	last := o.Cluster.Nodes[2]
	address := addressOf(o, "reader at "+last.Name, last)
	o.Cluster.Nodes[0].Run(t, "connection", "close", address).Want(0)
	select {
	case <-conns[last.Name].Done():
	case <-time.After(rig.UsableWithin):
		t.Fatal("the client is connected still")
	}
	if s := o.Cluster.Nodes[1].Run(t, "connection", "close", address); s.Code != 3 {
		t.Errorf("closed again: exit %d: %s", s.Code, s.Err)
	}
	for _, n := range o.Cluster.Nodes[:2] {
		if err := conns[n.Name].Err(); err != nil {
			t.Errorf("the client at %s went with it: %v", n.Name, err)
		}
	}
	if err := writer.Err(); err != nil {
		t.Errorf("the publisher went with it: %v", err)
	}

	last.Pause()
	lists(o, last, "while it hangs")
	last.Kill()
	lists(o, last, "once it is gone")
	if s := o.Cluster.Nodes[0].Run(t, "connection", "close", "192.0.2.1:1"); s.Code != 6 || !strings.Contains(s.Err, last.Name) {
		t.Errorf("a client that may be on a node that is down: exit %d: %s", s.Code, s.Err)
	}
}

// lists wants the lists of clients at the other nodes to come in time, and to name
// the one that is missing.
func lists(o *rig.Operators, missing *harness.Node, when string) {
	o.T.Helper()
	for _, at := range o.Cluster.Others(missing) {
		for _, noun := range []string{"connection", "publisher", "consumer"} {
			s := at.Run(o.T, noun, "list", "-o", "name")
			if s.Code != 8 || !strings.Contains(s.Err, "lacks the answer of "+missing.Name) || s.Took > 5*time.Second {
				o.T.Errorf("%s, %s list at %s: exit %d after %v: %s", when, noun, at.Name, s.Code, s.Took, s.Err)
			}
			if strings.TrimSpace(s.Out) == "" {
				o.T.Errorf("%s, %s list at %s is empty", when, noun, at.Name)
			}
		}
	}
}

// connect makes a client of that name at a node.
func connect(o *rig.Operators, at *harness.Node, name string) (context.Context, *client.Conn) {
	o.T.Helper()
	ctx, cancel := context.WithTimeout(o.T.Context(), rig.UsableWithin)
	o.T.Cleanup(cancel)
	conn, err := client.Dial(ctx, client.Config{Addr: at.Stream, Name: name})
	if err != nil {
		o.T.Fatal(err)
	}
	o.T.Cleanup(conn.Abort)
	return ctx, conn
}

// connectConsumer reads a stream at a node as app.
func connectConsumer(o *rig.Operators, at *harness.Node, stream string) *client.Conn {
	o.T.Helper()
	ctx, conn := connect(o, at, "reader at "+at.Name)
	_, err := conn.Subscribe(ctx, client.ConsumerConfig{
		Stream: stream, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Properties: map[string]string{"name": "app"}, Deliver: func(*client.Delivery) {},
	})
	if err != nil {
		o.T.Fatalf("read at %s: %v", at.Name, err)
	}
	return conn
}

// connectPublisher publishes as many messages as are in a stream, as writer, and stays.
func connectPublisher(o *rig.Operators, at *harness.Node, stream string) *client.Conn {
	o.T.Helper()
	ctx, conn := connect(o, at, "writer")
	pub, err := conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: stream, Reference: "writer"})
	if err != nil {
		o.T.Fatal(err)
	}
	for i := range o.Next[stream] {
		if _, err := pub.Publish(rig.NumberedMessage(i)); err != nil {
			o.T.Fatal(err)
		}
	}
	if err := pub.Drain(ctx); err != nil {
		o.T.Fatal(err)
	}
	return conn
}

// addressOf returns the address of the client with that name.
func addressOf(o *rig.Operators, name string, at *harness.Node) string {
	o.T.Helper()
	list := rig.Parsed[[]admin.Connection](o, at.Run(o.T, "connection", "list", "-o", "json").Want(0))
	i := slices.IndexFunc(list, func(c admin.Connection) bool { return c.Properties["connection_name"] == name })
	if i < 0 {
		o.T.Fatalf("%s is not connected: %+v", name, list)
	}
	address, _, _ := strings.Cut(list[i].Name, " -> ")
	return address
}
