package node_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/node"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/wire"
)

// This program runs a node in its own process, publishes a message and reads it back.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "millrace")
	check(err)
	defer os.RemoveAll(dir)

	settings := config.Dev()
	settings.DataDir = dir
	settings.StreamAddr = "127.0.0.1:0" // 0 is any free port
	settings.HTTPAddr = "127.0.0.1:0"
	settings.ManagementAddr = ""
	n, err := node.Start(ctx, settings, "example", hclog.NewNullLogger())
	check(err)
	defer func() { check(n.Stop(ctx)) }()

	conn, err := client.Dial(ctx, client.Config{Addr: n.Addresses().Stream})
	check(err)
	defer conn.Close()
	check(conn.Create(ctx, "orders", nil))

	publisher, err := conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: "orders"})
	check(err)
	_, err = publisher.Publish(client.WrapData(nil, []byte("hello")))
	check(err)
	check(publisher.Drain(ctx)) // waits for the confirm

	bodies := make(chan string, 1)
	_, err = conn.Subscribe(ctx, client.ConsumerConfig{
		Stream: "orders",
		Offset: wire.OffsetSpec{Type: wire.OffsetFirst},
		Deliver: func(d *client.Delivery) {
			for record, err := range d.Records() {
				check(err)
				body, _ := client.UnwrapData(record.Message)
				bodies <- string(body)
			}
		},
	})
	check(err)
	fmt.Println(<-bodies)
	// Output: hello
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
