// Relay is a service that turns each order of a super stream into an invoice in a stream, exactly once. It needs no
// database. Start as many workers as you like: they share the partitions.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/millrace/millrace/client"
)

const partitions = 6

func main() {
	url := flag.String("url", "rabbitmq-stream://guest:guest@localhost:5552", "the brokers")
	flag.Parse()
	if err := work(*url, invoiceFor); err != nil {
		log.Fatal(err)
	}
}

func invoiceFor(order []byte) ([]byte, error) { return fmt.Appendf(nil, "invoice for %s", order), nil }

// work relays until a signal arrives, and then finishes the running batches.
func work(url string, invoice func(order []byte) ([]byte, error)) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, err := client.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := declare(ctx, c); err != nil {
		return err
	}
	return relay(ctx, c, invoice)
}

func declare(ctx context.Context, c *client.Client) error {
	week := map[string]string{"max-age": "7d"}
	return errors.Join(
		c.DeclareSuperStream(ctx, "orders", partitions, week),
		c.DeclareStream(ctx, "invoices", week),
		c.DeclareStream(ctx, "invoicing-dead", nil),
	)
}
