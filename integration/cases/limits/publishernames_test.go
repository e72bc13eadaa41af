//go:build cases

package limits

import (
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// Publishers with random names come and go. They raise no memory alarm, and one that stays is still deduplicated, even after a restart.
func TestPublisherNames_neverStopANode(t *testing.T) {
	t.Parallel()
	const streams, namesEach, atOnce = 20, 50_000, 250
	n := harness.Start(t, "--memory-limit=128MiB")
	conn := rig.Dial(t, n)
	for i := range streams {
		harness.Must(t, conn.Create(t.Context(), fmt.Sprint("s", i), nil))
	}
	sendFirst := func(conn *client.Conn) {
		p, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "s0", Reference: "steady"})
		harness.Must(t, err)
		harness.Must(t, p.Send(1, []byte("once")))
		harness.Must(t, p.Drain(t.Context()))
	}
	sendFirst(conn)
	var all sync.WaitGroup
	for i := range streams {
		raw, err := client.DialRaw(t.Context(), n.Stream)
		harness.Must(t, err)
		defer raw.Close()
		_, err = raw.Handshake(client.Config{})
		harness.Must(t, err)
		harness.Must(t, raw.SetDeadline(time.Now().Add(5*time.Minute)))
		all.Go(func() {
			for range namesEach / atOnce {
				if err := publishUnderNewNames(raw, fmt.Sprint("s", i), atOnce); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	forgotten, err := n.Metric("/metrics/streams", `millrace_stream_publishers_forgotten_total{vhost="/",stream="s0"}`)
	if err != nil || forgotten == 0 {
		t.Errorf("the metric counts %v: %v", forgotten, err)
	}
	t.Logf("FIGURE a million publisher names: %.0f MB in use", rig.MB(rig.GetJSON[admin.Status](t, n, "/api/v1/status").Health.MemoryUsed))
	n.Kill()
	n.Restart()
	sendFirst(rig.Dial(t, n))
	if got := rig.GetJSON[admin.Stream](t, n, "/api/v1/streams/%2F/s0").Messages; got != namesEach+1 {
		t.Errorf("M3: the stream has %d messages, want %d", got, namesEach+1)
	}
	if strings.Contains(n.Log(), "memory alarm") {
		t.Error("the node had a memory alarm")
	}
}

// publishUnderNewNames replaces a connection's publishers, and sends one message with each.
func publishUnderNewNames(raw *client.Raw, stream string, count uint8) error {
	var frames []byte
	for id := range count {
		frames = wire.Append(frames, &wire.DeletePublisher{PublisherID: id})
		frames = wire.Append(frames, &wire.DeclarePublisher{PublisherID: id, Reference: rand.Text(), Stream: stream})
		var b wire.PublishBuilder
		b.Begin(frames, 1, id)
		b.Add(1, []byte("m"))
		frames = b.End()
	}
	if _, err := raw.Write(frames); err != nil {
		return err
	}
	for count > 0 {
		answer, err := raw.NextCommand()
		if err != nil {
			return err
		}
		switch answer.(type) {
		case *wire.PublishConfirm:
			count--
		case *wire.PublishError:
			return fmt.Errorf("the node answers %+v", answer)
		}
	}
	return nil
}
