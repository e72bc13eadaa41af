package millracetest_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/millracetest"
	"github.com/millrace/millrace/node/config"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, url string) *client.Client {
	t.Helper()
	c, err := client.Connect(t.Context(), url)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// awaitBody reads a stream until it finds a body.
func awaitBody(t *testing.T, c *client.Client, body string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	found := false
	must(t, c.Consume(ctx, "orders", "", func(_ context.Context, m client.Message) error {
		found = string(m.Body) == body
		if found {
			cancel()
		}
		return nil
	}))
	if !found {
		t.Fatalf("no message %q", body)
	}
}

func TestStart(t *testing.T) {
	t.Parallel()
	n := millracetest.Start(t)
	c := connect(t, n.URL)
	must(t, c.DeclareStream(t.Context(), "orders", nil))
	must(t, c.Publish(t.Context(), "orders", client.Message{Body: []byte("kept")}))
	n.Stop(t)
	if _, err := client.Connect(t.Context(), n.URL); err == nil {
		t.Error("a stopped node accepts clients")
	}
	n.Restart(t)
	awaitBody(t, c, "kept")

	for _, page := range []string{n.HTTPURL + "/api/v1/streams", n.ManagementURL + "/api/queues"} {
		answer, err := http.Get(strings.Replace(page, "//", "//guest:guest@", 1))
		must(t, err)
		body, _ := io.ReadAll(answer.Body)
		answer.Body.Close()
		if !strings.Contains(string(body), `"orders"`) {
			t.Errorf("%s: %s", page, body)
		}
	}
	amqp, err := url.Parse(n.AMQPURL)
	must(t, err)
	conn, err := net.Dial("tcp", amqp.Host)
	must(t, err)
	defer conn.Close()
	_, err = conn.Write([]byte("AMQP\x00\x00\x09\x01"))
	must(t, err)
	kind := make([]byte, 1)
	if _, err := conn.Read(kind); err != nil || kind[0] != 1 {
		t.Errorf("the AMQP port answers with %v, %v", kind, err)
	}
	if n.KafkaAddr != "" {
		t.Errorf("the node has the Kafka port %s, although nobody has asked for it", n.KafkaAddr)
	}
}

// produce needs neither a login nor a prepared topic.
func produce(t *testing.T, n *millracetest.Node, topic, value string) {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr), kgo.AllowAutoTopicCreation())
	must(t, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must(t, c.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr())
}

func TestWithKafka(t *testing.T) {
	t.Parallel()
	n := millracetest.Start(t, millracetest.WithKafka)
	produce(t, n, "orders", "before")
	n.Restart(t)
	produce(t, n, "orders", "after")
	awaitBody(t, connect(t, n.URL), "after")
}

func TestLaunch_badSettings(t *testing.T) {
	t.Parallel()
	_, err := millracetest.Launch(func(c *config.Config) { c.HTTPConsole = "none" })
	if err == nil || !strings.Contains(err.Error(), "http.console") {
		t.Errorf("got %v", err)
	}
}

// The client knows only the node that stops, and finds the others by itself.
func TestStartCluster(t *testing.T) {
	t.Parallel()
	cluster := millracetest.StartCluster(t, millracetest.WithKafka)
	for _, n := range cluster.Nodes {
		produce(t, n, "clicks", n.Name)
	}
	must(t, connect(t, cluster.URL).DeclareStream(t.Context(), "orders", nil))
	leader := cluster.Leader(t, "orders")
	c := connect(t, leader.URL)
	must(t, c.Publish(t.Context(), "orders", client.Message{Body: []byte("before")}))
	leader.Stop(t)
	must(t, c.Publish(t.Context(), "orders", client.Message{Body: []byte("after")}))
	if cluster.Leader(t, "orders") == leader {
		t.Error("the stopped node still leads")
	}
	awaitBody(t, c, "before")
	leader.Restart(t)
	awaitBody(t, connect(t, leader.URL), "after")
}
