package rig

import (
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// Portrait describes what clients see of a stream, on Millrace or on RabbitMQ. It has a line for
// each reference, and then for each message up to the offset end: offset, timestamp and checksum.
func Portrait(t *testing.T, conn *client.Conn, stream string, end uint64, publishers, consumers []string) string {
	t.Helper()
	var b strings.Builder
	line := func(kind, reference string, value uint64, err error) {
		if err != nil {
			t.Fatalf("%s%s %q of %s: %v", IfAnswered("V13", err), kind, reference, stream, err)
		}
		fmt.Fprintln(&b, kind, reference, value)
	}
	for _, reference := range publishers {
		sequence, err := conn.QuerySequence(t.Context(), reference, stream)
		line("publisher", reference, sequence, err)
	}
	for _, reference := range consumers {
		offset, err := conn.QueryOffset(t.Context(), reference, stream)
		line("consumer", reference, offset, err)
	}
	err := ReadRecords(t.Context(), conn, stream, wire.FromOffset(0), end, func(r client.Record) error {
		fmt.Fprintf(&b, "%d %d %08x\n", r.Offset, r.Timestamp, crc32.ChecksumIEEE(r.Message))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.String()
}
