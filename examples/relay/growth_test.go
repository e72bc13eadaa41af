//go:build unix

package main

import (
	"context"
	"strconv"
	"testing"

	"github.com/millrace/millrace/client"
)

// A new partition gets orders before any worker has seen it.
func TestRelay_missesNothingThroughAGrowth(t *testing.T) {
	s := newSite(t)
	w := s.startWorker()
	s.order(customers)
	s.awaitInvoices()
	s.stop(w)
	s.request("POST", "/super-streams/%2F/orders/grow?accept=publisher", `{"partitions": 7}`)
	const added = 3
	for i := range added {
		s.must(s.broker.Publish(s.ctx, "orders-6", client.Message{Body: []byte(strconv.Itoa(customers + i))}))
	}
	ctx, stop := context.WithCancel(s.ctx)
	defer stop()
	s.must(declare(ctx, s.broker))
	s.must(relay(ctx, s.broker, func(order []byte) ([]byte, error) {
		if string(order) == strconv.Itoa(customers+added-1) {
			stop()
		}
		return invoiceFor(order)
	}))
	s.checkInvoices(customers + added)
}
