package console

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/millrace/millrace/integration/harness"
)

// showKafka writes the topic "payments" through the Kafka port, reads it in a group, and looks at both.
func showKafka(t *testing.T, b *browser, n *harness.Node) {
	n.Run(t, "super", "create", "payments", "--partitions", "2").Want(0)
	c, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka), kgo.SASL(plain.Auth{User: "guest", Pass: "guest"}.AsMechanism()), kgo.ClientID("ledger-1"),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic("payments"),
		kgo.ConsumerGroup("ledger"), kgo.ConsumeTopics("payments"), kgo.DisableAutoCommit())
	harness.Must(t, err)
	defer c.Close()
	for _, key := range [][]byte{[]byte("customer-7"), {0, 0, 0, 7}, []byte(strings.Repeat("long", 100)), []byte("<img src=x>" + turned), nil} {
		harness.Must(t, c.ProduceSync(t.Context(), &kgo.Record{Key: key, Value: []byte("paid")}).FirstErr())
	}
	harness.Must(t, c.CommitRecords(t.Context(), c.PollRecords(t.Context(), 1).Records()...))
	b.do("kafkaKeys")
	b.do("kafkaMember", n.Kafka)
}

func TestPages_kafkaConfigs(t *testing.T) {
	t.Parallel()
	b, n := startBrowser(t), harness.Start(t)
	const file = `{"queues": [{"name": "altered", "type": "stream", "millrace_kafka_configs": {"compression.type": "lz4", "retention.ms": "2592000000"}},
		{"name": "cleaned", "type": "stream", "millrace_kafka_configs": {"cleanup.policy": "compact"}, "millrace_cleaned": true},
		{"name": "table", "type": "stream", "millrace_kafka_configs": {"cleanup.policy": "compact"}}]}`
	harness.Must(t, n.Call("POST", "/api/v1/definitions", json.RawMessage(file), nil))
	b.do("connect", n.HTTP)
	b.do("signIn", "guest", "guest")
	b.do("kafkaConfigs")
	b.do("compactTopic")
}
