package rig

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// DeletedOn lists the deleted streams that a node can still undelete.
func DeletedOn(t *testing.T, n *harness.Node) []admin.DeletedStream {
	t.Helper()
	list := GetJSON[admin.DeletedList](t, n, admin.DeletedPath)
	return list.Streams
}

// FillAndDelete confirms the messages 1 to count, stores an offset, and deletes the stream
// before that offset is written.
func FillAndDelete(t *testing.T, n *harness.Node, stream string, count uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), UsableWithin)
	defer cancel()
	conn := Dial(t, n)
	defer conn.Abort()
	pub, err := conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: stream, Reference: "writer"})
	for id := uint64(1); id <= count && err == nil; id++ {
		err = pub.Send(id, fmt.Appendf(nil, "%1000d", id))
	}
	if err == nil {
		err = errors.Join(pub.Drain(ctx), conn.StoreOffset("reader", stream, 42))
	}
	if err == nil {
		_, err = conn.QueryOffset(ctx, "reader", stream)
	}
	if err := errors.Join(err, conn.Delete(ctx, stream)); err != nil {
		t.Fatal(err)
	}
}

// WantFilled checks all that FillAndDelete has written.
func WantFilled(t *testing.T, n *harness.Node, stream string, count uint64) {
	t.Helper()
	conn := Dial(t, n)
	defer conn.Abort()
	if sequence, err := conn.QuerySequence(t.Context(), "writer", stream); err != nil || sequence != count {
		t.Errorf("%sthe sequence is %d (%v), want %d", IfAnswered("V15", err), sequence, err, count)
	}
	if offset, err := conn.QueryOffset(t.Context(), "reader", stream); err != nil || offset != 42 {
		t.Errorf("%sthe stored offset is %d (%v), want 42", IfAnswered("V13", err), offset, err)
	}
	got := strings.Fields(n.Run(t, "consume", stream, "--offset", "first", "--count", fmt.Sprint(count), "-f").Want(0))
	for i := range int(count) {
		if i >= len(got) || got[i] != fmt.Sprint(i+1) {
			t.Fatalf("V1: message %d is wrong or missing among %d", i+1, len(got))
		}
	}
}

// RefusesUndelete checks that an undelete fails with the given reason.
func RefusesUndelete(t *testing.T, n *harness.Node, stream, why string) {
	t.Helper()
	if outcome := n.Run(t, "stream", "undelete", stream); outcome.Code == 0 || !strings.Contains(outcome.Err, why) {
		t.Fatalf("want a refusal with %q: %v", why, outcome)
	}
}
