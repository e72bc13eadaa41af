package broker_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// A reader that rests gives up the chunk that it has begun. If retention deletes just that chunk, the rest is a loss (K12).
func TestFetch_isToldThatTheRestOfItsChunkIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const perChunk = 10
		leader := newRealNode(t, vfstest.NewMem(), "data")
		m := meshOver(t, leader.fakeNode, leader, nil, "n1", "n2")
		n := m.nodes["n1"]
		arguments, err := catalog.ParseArguments(map[string]string{"max-length-bytes": "300000", "stream-max-segment-size-bytes": "100000"})
		if err == nil {
			err = leader.CreateStream(t.Context(), broker.CreateStream{VHost: "/", Name: "s", Arguments: arguments})
		}
		if err != nil {
			t.Fatal(err)
		}
		publisher := n.open(t)
		publisher.declare(0, "", "s")
		var next uint64
		publish := func() {
			publisher.SetDeadline(peerDeadline())
			publisher.publish(0, next, slices.Repeat([]string{strings.Repeat("m", 12_000)}, perChunk)...)
			publisher.wantConfirms(0, next, perChunk)
			next += perChunk
		}
		start := func() uint64 {
			p := n.open(t)
			p.subscribe(0, "s", first, 1)
			return p.wantDeliver().first
		}

		publish()
		reader := m.nodes["n2"].openKafka(t) // a local reader would keep the deleted file open
		if got, err := reader.fetch(15_000); err != nil || len(got) != 1 {
			t.Fatalf("the first Fetch gets %v, %v", got, err)
		}
		time.Sleep(9 * time.Second) // so that the node forgets the chunk
		for start() == 0 {
			publish()
			time.Sleep(2 * time.Second)
		}
		if got := start(); got != perChunk {
			t.Fatalf("retention has deleted the offsets before %d, and not just the first chunk", got)
		}
		if got, err := reader.fetch(15_000); !errors.Is(err, kerr.OffsetOutOfRange) {
			t.Errorf("a Fetch at offset 1 gets %v, %v", got, err)
		}
	})
}
