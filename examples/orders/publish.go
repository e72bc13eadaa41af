package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"

	"github.com/millrace/millrace/client"
)

// publish sends an order for each line. The line's number is its publishing id, so a second run with
// the same name stores only the lines that the first one didn't.
func publish(ctx context.Context, url, name string, input io.Reader) error {
	broker, err := connect(ctx, url, client.Options{Reference: name})
	if err != nil {
		return err
	}
	defer broker.Close()
	lines := bufio.NewScanner(input)
	for number := uint64(1); lines.Scan(); number++ {
		var o order
		_ = json.Unmarshal(lines.Bytes(), &o) // a worker makes a dead letter of a bad line
		m := client.Message{Body: lines.Bytes(), RoutingKey: cmp.Or(o.Customer, "unknown"), PublishingID: number}
		if _, err := broker.Send(ctx, stream, m); err != nil {
			return err
		}
	}
	return errors.Join(lines.Err(), broker.Flush(ctx))
}
