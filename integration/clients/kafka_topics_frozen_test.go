package clients

import (
	"fmt"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
)

// A node hangs until the records of idempotent producers have timed out. librdkafka then raises its epoch, and may
// begin that above sequence 0. It goes on only if the node calls that a gap, as Kafka does.
func TestKafkaFrozenNode_idempotentProducers(t *testing.T) {
	const (
		producers      = 8
		messageTimeout = 3 * time.Second
	)
	needKafkaApplications(t)
	p := countingClientNamed("kafka-librdkafka").install(t)
	n := harness.Start(t, harness.WithKafka)
	r := newTopicsRun(t, n, n.Kafka)
	for range producers {
		r.startProducer(p.with(fmt.Sprint(idempotent, ",message.timeout.ms=", messageTimeout.Milliseconds())))
	}
	r.startGroup(p, bothTopics...)
	halt := r.flow()
	r.awaitReading()
	r.awaitCommits()
	r.catchUp("the start")

	n.Pause()
	time.Sleep(frozenFor) // a short freeze is not enough to bring that about
	r.awaitProducers("time out", 0, func(c producerCount) bool { return c.failed > 0 })
	n.Continue()
	r.catchUp("the node has continued")
	recovered := r.sent()
	r.catchUp("the producers have recovered")
	halt()
	r.finish(recovered)
}
