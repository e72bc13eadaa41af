//go:build cases

package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// This file helps the cases that copy the topic orders into backups, buckets and mirrors.

// startWithOrders is start with the topic orders, which has the records a to d in two batches of producer 7.
func startWithOrders(t *testing.T, args ...string) (rig.Site, *conn) {
	t.Helper()
	n, c := start(t, args...)
	c.createOrders()
	return rig.Site{T: t, Node: n}, c
}

func (c *conn) createOrders() {
	c.t.Helper()
	c.create("orders", 1)
	c.wantStoredAt(0, 0, "a", "b")
	c.wantStoredAt(2, 2, "c", "d")
}

func emptySite(t *testing.T, args ...string) rig.Site {
	t.Helper()
	return rig.Site{T: t, Node: harness.Start(t, append(args, harness.WithKafka)...)}
}

// wantStoredAt sends a batch of producer 7, which may be a repeat, and checks the offset in the answer.
func (c *conn) wantStoredAt(offset int64, sequence int32, values ...string) {
	c.t.Helper()
	answer := c.want(0, produce("orders", sequenced(7, sequence, values...)))
	same(c.t, fmt.Sprint("K1: the offset of sequence ", sequence), produced(answer)[0].BaseOffset, offset)
}

func (c *conn) commitOrders(group string, offset int64, metadata string) {
	c.t.Helper()
	q := commit(group, "orders", offset)
	q.Topics[0].Partitions[0].Metadata = &metadata
	c.want(0, q)
}

func (c *conn) checkOrdersCommit(group string, offset int64, metadata string) error {
	c.t.Helper()
	got := c.ask(offsetFetch(group, "orders", 0)).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0]
	if got.ErrorCode != 0 || got.Offset != offset || *got.Metadata != metadata {
		return fmt.Errorf("K4: %s has offset %d with %.40q and code %d, want %d with %.40q", group, got.Offset, *got.Metadata, got.ErrorCode, offset, metadata)
	}
	return nil
}

func (c *conn) wantOrdersCommit(group string, offset int64, metadata string) {
	c.t.Helper()
	harness.Must(c.t, c.checkOrdersCommit(group, offset, metadata))
}

func (c *conn) awaitOrdersCommit(group string, offset int64, metadata string) {
	c.t.Helper()
	rig.Retry(c.t, hangs, func() error { return c.checkOrdersCommit(group, offset, metadata) })
}

// sourceFlag returns the flag with which a feed reaches a site that has the user mover.
func sourceFlag(s rig.Site) string {
	return "--from-http=" + strings.Replace(s.HTTP, "//", "//mover@", 1)
}

// follow makes a site the standby of one that has no user mover yet.
func follow(standby, primary rig.Site) {
	standby.T.Helper()
	primary.Run("user add mover --tags administrator")
	standby.Run("mirror create dr --all", sourceFlag(primary))
}
