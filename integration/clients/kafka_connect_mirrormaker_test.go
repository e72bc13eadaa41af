package clients

import (
	"context"
	"fmt"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
)

// mirrorMakerProperties name the clusters, whose addresses are the first two arguments.
const mirrorMakerProperties = `clusters=kafka,millrace
kafka.bootstrap.servers=%s
millrace.bootstrap.servers=%s
kafka->millrace.enabled=true
millrace->kafka.enabled=true
topics=orders
security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="mirrormaker" password=%q;
plugin.discovery=service_load
offset.flush.interval.ms=2000
`

// A dedicated MirrorMaker 2 copies a topic from Kafka to Millrace and one the other way, also after it was killed.
func TestKafkaMirrorMaker(t *testing.T) {
	needKafkaApplications(t)
	program := language{
		name:    "kafka-mirrormaker",
		build:   "rm -rf lib && mvn -B -q dependency:copy-dependencies -DoutputDirectory=lib",
		command: javaServer("org.apache.kafka.connect.mirror.MirrorMaker"),
	}.install(t)
	const own = `mm2-|heartbeats|kafka\.` // its topics, and the copies
	user := platformUser{name: "mirrormaker", tags: "kafka-alter", permissions: []string{
		"--configure", "^(" + own + ")", "--read", "^(" + own + "|orders)", "--write", "^(" + own + `|amq\.group\.kafka-mm2$)`,
	}}
	kafka, millrace := platformOnKafka(t, user), platformOnMillrace(t, user)
	kafka.createTopic(countedTopic, 3)
	millrace.createTopic(countedTopic, 3)
	mirrorMaker := newRESTService(t, "mirrormaker", program)

	const batch = 1000
	for _, sent := range []int{batch, 2 * batch} {
		mirrorMaker.kill()
		for _, p := range []*platform{kafka, millrace} {
			produceNumbers(t, p.dial(kgo.DefaultProduceTopic(countedTopic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner())), sent-batch, batch)
		}
		mirrorMaker.start(fmt.Sprintf(mirrorMakerProperties, kafka.brokers(), millrace.brokers(), countingPassword))
		awaitCopies(millrace, "kafka."+countedTopic, sent)
		awaitCopies(kafka, "millrace."+countedTopic, sent)
	}
}

// awaitCopies waits until a topic, which may not exist yet, has all numbers below a count.
func awaitCopies(p *platform, topic string, count int) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), countedWithin)
	defer cancel()
	reader := p.dial(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer reader.Close()
	for copied := map[int]bool{}; len(copied) < count; {
		for _, record := range reader.PollFetches(ctx).Records() {
			number, err := strconv.Atoi(string(record.Value))
			harness.Must(p.t, err)
			copied[number] = true
		}
		if ctx.Err() != nil {
			p.t.Fatalf("K3: %s has %d of %d records", topic, len(copied), count)
		}
	}
}
