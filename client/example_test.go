package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/millracetest"
)

// Publish returns when the message is on disk. Consume calls a handler until its context ends.
func Example() {
	url, stop := startNode() // such as rabbitmq-stream://guest:guest@localhost:5552
	defer stop()

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	c, err := client.Connect(ctx, url)
	check(err)
	defer c.Close()
	check(c.DeclareStream(ctx, "orders", map[string]string{"max-age": "7D"}))

	check(c.Publish(ctx, "orders", client.Message{
		Body: []byte(`{"item":"tea"}`), ContentType: "application/json", Properties: map[string]any{"region": "eu"},
	}))
	check(c.Consume(ctx, "orders", "billing", func(_ context.Context, m client.Message) error {
		fmt.Println(m.Offset, string(m.Body), m.Properties["region"])
		cancel()
		return nil
	}))
	// Output: 0 {"item":"tea"} eu
}

// A name goes on where it has stopped, also in another process.
func ExampleClient_Consume() {
	c, stop := connectToNode()
	defer stop()
	check(c.DeclareStream(context.Background(), "orders", nil))
	check(c.Publish(context.Background(), "orders", client.Message{ID: "a"}, client.Message{ID: "b"}))

	for run := range 2 {
		ctx, cancel := context.WithCancel(context.Background())
		check(c.Consume(ctx, "orders", "billing", func(_ context.Context, m client.Message) error {
			fmt.Println("run", run, "got", m.ID)
			cancel()
			return nil
		}))
		cancel()
	}
	// Output:
	// run 0 got a
	// run 1 got b
}

// Send does not wait for each confirm. Flush waits for all of them.
func ExampleClient_Send() {
	c, stop := connectToNode()
	defer stop()
	ctx := context.Background()
	check(c.DeclareStream(ctx, "clicks", nil))

	for i := range 20_000 {
		_, err := c.Send(ctx, "clicks", client.Message{Body: fmt.Append(nil, i)})
		check(err)
	}
	fmt.Println(c.Flush(ctx))
	// Output: <nil>
}

// A routing key picks the partition. Consume reads all partitions, or shares them with the other
// consumers of its name.
func ExampleClient_DeclareSuperStream() {
	c, stop := connectToNode()
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	check(c.DeclareSuperStream(ctx, "invoices", 3, nil))

	check(c.Publish(ctx, "invoices", client.Message{RoutingKey: "hello1", Body: []byte("paid")}))
	check(c.Consume(ctx, "invoices", "billing", func(_ context.Context, m client.Message) error {
		fmt.Println(m.Stream, string(m.Body))
		cancel()
		return nil
	}))
	// Output: invoices-1 paid
}

// With a reference, the broker drops the copies that the client resends after a reconnect.
func ExampleOpen() {
	url, stop := startNode()
	defer stop()
	ctx := context.Background()

	cfg, err := client.ParseURL(url)
	check(err)
	cfg.Name = "checkout" // cfg also takes certificates and tokens
	c, err := client.Open(ctx, cfg, client.Options{Reference: "checkout-1"})
	check(err)
	defer c.Close()
	check(c.DeclareStream(ctx, "orders", nil))
	fmt.Println(c.Publish(ctx, "orders", client.Message{Body: []byte("once")}))
	// Output: <nil>
}

func startNode() (url string, stop func()) {
	n, err := millracetest.Launch()
	check(err)
	return n.URL, func() { check(n.Close()) }
}

func connectToNode() (c *client.Client, stop func()) {
	url, stopNode := startNode()
	c, err := client.Connect(context.Background(), url)
	check(err)
	return c, func() { check(c.Close()); stopNode() }
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
