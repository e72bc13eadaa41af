package goclient

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/ha"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

const (
	// doomedName is a stream that is deleted while its clients look for its killed leader.
	doomedName = "doomed"
	// Every node must forget a deleted stream within goneWithin. The test keeps asking for
	// goneFor.
	goneWithin = 50 * time.Millisecond
	goneMax    = 10 * goneWithin
	goneFor    = 2 * time.Second
)

// deleteDoomed deletes the stream and asks every node about it. Once the deletion is
// confirmed, the answer must be "does not exist", never "not available".
func deleteDoomed(t *testing.T, nodes []*harness.Node) {
	t.Helper()
	conn := dial(t, nodes[0])
	defer conn.Close()
	if err := conn.Delete(t.Context(), doomedName); err != nil {
		t.Fatalf("delete: %v", err)
	}
	deleted := time.Now()
	var last time.Duration // when a node still knew it
	var what string
	for time.Since(deleted) < goneFor {
		for _, n := range nodes {
			asked := time.Since(deleted)
			for command, code := range askAboutDoomed(t, n) {
				if code != wire.CodeStreamDoesNotExist {
					last = asked
					what = fmt.Sprintf("%s on %s: %s", command, n.Name, code)
				}
			}
		}
	}
	t.Logf("FIGURE official Go client, cluster: a stream deleted while its leader is dead is still known for %d ms, goal %d ms", last.Milliseconds(), goneWithin.Milliseconds())
	if last > goneMax {
		t.Errorf("%v after the deletion: %s", last, what)
	}
}

// askAboutDoomed sends a node every command that names a stream.
func askAboutDoomed(t *testing.T, n *harness.Node) map[string]wire.ResponseCode {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	conn := dial(t, n)
	defer conn.Close()
	answer := func(err error) wire.ResponseCode {
		code := client.Code(err)
		if code == 0 {
			t.Fatalf("ask %s: %v", n.Name, err)
		}
		return code
	}
	codes := map[string]wire.ResponseCode{}
	m, err := conn.Metadata(ctx, doomedName)
	if err != nil {
		t.Fatal(err)
	}
	codes["metadata"] = m.Streams.Slice()[0].Code
	_, err = conn.Stats(ctx, doomedName)
	codes["stats"] = answer(err)
	_, err = conn.ResolveOffset(ctx, doomedName, wire.OffsetSpec{Type: wire.OffsetFirst})
	codes["resolve"] = answer(err)
	_, err = conn.QueryOffset(ctx, "r", doomedName)
	codes["offset"] = answer(err)
	_, err = conn.QuerySequence(ctx, "r", doomedName)
	codes["sequence"] = answer(err)
	_, err = conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: doomedName})
	codes["declare"] = answer(err)
	_, err = conn.Subscribe(ctx, client.ConsumerConfig{
		Stream: doomedName, Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Deliver: func(*client.Delivery) {},
	})
	codes["subscribe"] = answer(err)
	codes["delete"] = answer(conn.Delete(ctx, doomedName))
	return codes
}

// awaitGivenUp waits until the clients have given up on the deleted stream. It checks that the
// node that was down also knows of the deletion.
func awaitGivenUp(t *testing.T, d *application, restarted *harness.Node) {
	t.Helper()
	rig.Within(t, "the deleted stream's reliable clients give up", recoveryMax, func() bool {
		return d.producer.GetStatus() == ha.StatusClosed && d.consumer.GetStatus() == ha.StatusClosed
	})
	for command, code := range askAboutDoomed(t, restarted) {
		if code != wire.CodeStreamDoesNotExist {
			t.Errorf("%s on %s, which was down when the stream was deleted: %s", command, restarted.Name, code)
		}
	}
}
