package console

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

const partitionsPerTopic = 5

// TestSpeed times each page with CONSOLE_TOPICS topics, each of which has a running group that is behind.
func TestSpeed(t *testing.T) {
	topics, _ := strconv.Atoi(os.Getenv("CONSOLE_TOPICS"))
	if topics == 0 {
		t.Skip("make bench OF=console runs this test")
	}
	b, c := startBrowser(t), harness.StartCluster(t, rig.EnvNumber(t, "NODES", 3))
	const workers = 40 // a connection has at most 256 subscriptions
	results := make(chan error, workers)
	for worker := range workers {
		conn := dial(t, c.Nodes[worker%len(c.Nodes)], fmt.Sprint("worker-", worker))
		go func() {
			var err error
			for i := worker; i < topics && err == nil; i += workers {
				err = createUsed(t, conn, fmt.Sprint("topic", i), fmt.Sprint("group", i))
			}
			results <- err
		}()
	}
	for range workers {
		harness.Must(t, <-results)
	}
	c.Nodes[0].Run(t, "policy", "set", "all", ".*", "--max-age", "7d", "--yes").Want(0)
	b.do("connect", c.Nodes[0].HTTP)
	b.do("signIn", "guest", "guest")
	for _, figure := range b.do("timePages", topics) {
		t.Logf("FIGURE console with %d topics on %d nodes, %s; goal 1000 ms", topics, len(c.Nodes), figure)
	}
}

func createUsed(t *testing.T, conn *client.Conn, topic, group string) error {
	var partitions, keys []string
	for i := range partitionsPerTopic {
		partitions = append(partitions, fmt.Sprint(topic, "-", i))
		keys = append(keys, fmt.Sprint(i))
	}
	if err := conn.CreateSuperStream(t.Context(), topic, partitions, keys, nil); err != nil {
		return err
	}
	for _, name := range partitions {
		err := harness.Publish(t.Context(), conn, client.PublisherConfig{Stream: name}, numbered(3)...)
		_, refused := conn.Subscribe(t.Context(), client.ConsumerConfig{
			Stream: name, Offset: client.First(), Properties: map[string]string{"name": group, "single-active-consumer": "true", "super-stream": topic},
			Deliver: func(*client.Delivery) {}, Update: func(bool) wire.OffsetSpec { return client.First() },
		})
		if err := errors.Join(err, refused, conn.StoreOffset(group, name, 1)); err != nil {
			return err
		}
	}
	return nil
}
