package main

import (
	"context"

	"github.com/millrace/millrace/client"
)

// relay writes one invoice for each order, until ctx ends.
func relay(ctx context.Context, c *client.Client, invoice func(order []byte) ([]byte, error)) error {
	options := client.RelayOptions{Oversized: "invoicing-dead"}
	return c.Relay(ctx, "orders", "invoicing", "invoices", options, func(_ context.Context, order client.Message) (*client.Message, error) {
		body, err := invoice(order.Body)
		return &client.Message{Body: body}, err
	})
}
