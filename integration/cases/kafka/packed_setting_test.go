//go:build cases

package kafka

import (
	"bufio"
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/wire/amqp091"
)

const (
	packing  = "compression.type=producer"
	unpacked = "compression.type=uncompressed"
	withAMQP = "--amqp-addr=localhost:0"
)

func wantPacking(t *testing.T, n *harness.Node, want bool, streams ...string) {
	t.Helper()
	for _, name := range streams {
		same(t, name+" packs", describe(t, n, name).PacksBatches, want)
	}
}

// compression shows a topic's compression.type with the number of its source.
func (c *conn) compression(topic string) string {
	c.t.Helper()
	config := c.want(0, describeConfigs(topic, "compression.type")).(*kmsg.DescribeConfigsResponse).Resources[0].Configs[0]
	return fmt.Sprint(*config.Value, " ", int(config.Source))
}

func streamClient(t *testing.T, n *harness.Node) *client.Conn {
	t.Helper()
	conn, err := client.Dial(bounded(t), client.Config{Addr: n.Stream})
	harness.Must(t, err)
	t.Cleanup(func() { conn.Abort() })
	return conn
}

// openAMQP sends methods on a new connection's first channel.
func openAMQP(t *testing.T, n *harness.Node, methods ...amqp091.Method) *bufio.Reader {
	t.Helper()
	conn, err := net.Dial("tcp", n.AMQP)
	harness.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	harness.Must(t, conn.SetDeadline(time.Now().Add(hangs)))
	return openAMQPOver(t, conn, methods...)
}

func openAMQPOver(t *testing.T, conn net.Conn, methods ...amqp091.Method) *bufio.Reader {
	t.Helper()
	frames := []byte(amqp091.ProtocolHeader)
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionStartOK{Mechanism: "PLAIN", Response: []byte("\x00guest\x00guest")})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionTuneOK{})
	frames = amqp091.AppendMethod(frames, 0, &amqp091.ConnectionOpen{VirtualHost: "/"})
	frames = amqp091.AppendMethod(frames, 1, &amqp091.ChannelOpen{})
	for _, m := range methods {
		frames = amqp091.AppendMethod(frames, 1, m)
	}
	_, err := conn.Write(frames)
	harness.Must(t, err)
	return bufio.NewReader(conn)
}

// awaitAMQP reads up to the first method of a type.
func awaitAMQP[M amqp091.Method](t *testing.T, in *bufio.Reader) {
	t.Helper()
	for {
		method, err := new(amqp091.Decoder).Method(readAMQPFrame(t, in).Payload)
		harness.Must(t, err)
		if closing, refused := method.(*amqp091.ChannelClose); refused {
			t.Fatalf("the channel is closed: %+v", closing)
		}
		if _, found := method.(M); found {
			return
		}
	}
}

func declareOverAMQP(t *testing.T, n *harness.Node, stream, compression string) {
	t.Helper()
	arguments := amqp091.Table(nil).With("x-queue-type", amqp091.Text("stream")).With("x-compression.type", amqp091.Text(compression))
	awaitAMQP[*amqp091.QueueDeclareOK](t, openAMQP(t, n, &amqp091.QueueDeclare{Queue: stream, Durable: true, Arguments: arguments}))
}

// The default is no config, so a tool that compares or replaces configs does not meet it.
func TestPackingSetting_byDefault(t *testing.T) {
	n, c := start(t, withAMQP)
	c.create("orders", 1, "retention.ms=60000")
	c.want(0, &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("auto")}}})
	run(t, n, "stream create single")
	run(t, n, "stream create super --partitions 1")
	harness.Must(t, streamClient(t, n).Create(bounded(t), "declared", nil))
	queue := amqp091.Table(nil).With("x-queue-type", amqp091.Text("stream"))
	awaitAMQP[*amqp091.QueueDeclareOK](t, openAMQP(t, n, &amqp091.QueueDeclare{Queue: "queue", Durable: true, Arguments: queue}))
	wantPacking(t, n, false, "declared", "queue")
	same(t, "a declared stream", c.compression("declared"), "uncompressed 5")

	c.want(0, createPartitions("orders", 2))
	c.want(0, alterConfigs("orders", "retention.ms=70000"))
	c.want(0, editConfigs("orders", "compression.type"))
	run(t, n, "stream delete single --yes")
	run(t, n, "stream undelete single")
	wantPacking(t, n, true, "orders-0", "orders-1", "auto-0", "single", "super-0")
	same(t, "a topic", c.compression("orders"), "producer 5")
	same(t, "its configs", c.declared("orders"), "retention.ms=70000")
}

// A consumer of a topic that names a codec may have no other.
func TestPackingSetting_aCodecIsAPromise(t *testing.T) {
	n, c := start(t)
	c.create("before", 1)
	c.storeBatches("before", sampleBatches(t)...)
	c.want(0, editConfigs("before", "compression.type=gzip"))
	c.create("after", 1, "compression.type=gzip")
	run(t, n, "policy set p . --compression-type producer")
	c.storeBatches("after", sampleBatches(t)...)
	same(t, "the codecs of earlier batches", fmt.Sprint(c.fetchedCodecs("before", 12)), "[gzip none none none none]")
	same(t, "the codecs of later ones", fmt.Sprint(c.fetchedCodecs("after", 12)), "[gzip gzip gzip gzip gzip]")
	c.wantSample("before", 0)
	c.wantSample("after", 0)
}

func TestPackingSetting_asATopicConfig(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1, "compression.type=zstd")
	c.want(0, createPartitions("orders", 2))
	wantPacking(t, n, true, "orders-0", "orders-1")
	c.want(0, editConfigs("orders", "compression.type"))
	wantPacking(t, n, true, "orders-0", "orders-1")
	same(t, "the default", c.compression("orders"), "producer 5")

	// A policy shows only where it changes the effect. A tool can't declare what it would override.
	run(t, n, "policy set p ^orders --compression-type gzip")
	same(t, "under a policy", c.compression("orders"), "gzip 3")
	says(t, c.want(44, editConfigs("orders", "compression.type=uncompressed")).(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorMessage, `policy "p"`)
	c.want(0, alterConfigs("orders", "compression.type=lz4"))
	same(t, "under a policy that packs too", c.compression("orders"), "lz4 1")
	run(t, n, "policy set p ^orders --compression-type uncompressed")
	same(t, "overridden", c.compression("orders"), "uncompressed 1")
	c.want(0, alterConfigs("orders", "compression.type=lz4", "retention.ms=60000"))
	wantPacking(t, n, false, "orders-0", "orders-1")
	run(t, n, "policy delete p")
	wantPacking(t, n, true, "orders-0", "orders-1")
}

func TestPackingSetting_asAnArgument(t *testing.T) {
	n, c := start(t, withAMQP)
	declare := func(stream, value string) {
		harness.Must(t, streamClient(t, n).Create(bounded(t), "stream-"+stream, map[string]string{"compression.type": value}))
		declareOverAMQP(t, n, "amqp-"+stream, value)
		queue := map[string]any{"durable": true, "arguments": map[string]string{"x-queue-type": "stream", "x-compression.type": value}}
		harness.Must(t, n.Call("PUT", n.Management+"/api/queues/%2F/management-"+stream, queue, nil))
	}
	declare("packed", "producer")
	declare("odd", "brotli") // any value is kept
	declareOverAMQP(t, n, "amqp-packed", "uncompressed")
	declareOverAMQP(t, n, "amqp-odd", "producer")
	wantPacking(t, n, true, "stream-packed", "amqp-packed", "management-packed")
	wantPacking(t, n, false, "stream-odd", "amqp-odd", "management-odd")
	same(t, "the arguments without effect", string(describe(t, n, "stream-odd").OtherArguments["x-compression.type"]), `"brotli"`)

	same(t, "the topic's config", c.compression("stream-packed"), "producer 1")
	c.want(0, editConfigs("stream-packed", "retention.ms=60000"))
	wantPacking(t, n, true, "stream-packed")
}

func TestPackingSetting_travelsWithCopies(t *testing.T) {
	n, c := start(t)
	a := rig.Site{T: t, Node: n}
	c.create("config", 1, packing)
	a.Run("stream create argument --compression-type producer")
	c.create("default", 1)
	for _, name := range []string{"governed", "plain"} {
		harness.Must(t, streamClient(t, n).Create(bounded(t), name, nil))
	}
	a.Run("policy set off ^default --compression-type uncompressed")
	a.Run("policy set p ^governed --compression-type producer")
	folder := filepath.Join(t.TempDir(), "backup")
	file := filepath.Join(t.TempDir(), "definitions.json")
	a.Run("backup", folder)
	a.Run("export definitions", file)

	restored, imported, standby := emptySite(t), emptySite(t), emptySite(t)
	restored.Run("restore", folder)
	imported.Run("import definitions", file)
	follow(standby, a)
	standby.Await("plain", mirror.CaughtUp, 0)
	standby.Run("mirror switch dr")
	for _, s := range []rig.Site{restored, imported, standby} {
		wantPacking(t, s.Node, true, "config-0", "argument", "governed")
		wantPacking(t, s.Node, false, "plain", "default-0")
		s.Run("policy delete off")
		s.Run("stream grow default --partitions 2 --yes")
		wantPacking(t, s.Node, true, "default-0", "default-1")
	}
}
