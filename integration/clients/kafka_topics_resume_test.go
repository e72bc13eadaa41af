package clients

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// resumeRecords is how many records each topic gets while a group runs, and again while it is stopped.
const resumeRecords = 30

// This library tells topics apart by their ids, so it needs those to differ. Its releases 1.x know only the versions of
// FindCoordinator and OffsetFetch that take many groups, and they fetch by a topic's id.
func TestKafkaResume_platformatic(t *testing.T) {
	needKafkaApplications(t)
	for _, release := range []string{"kafka-platformatic", "kafka-platformatic-1"} {
		t.Run(release, func(t *testing.T) {
			p := installLibrary(t, release)
			for _, nodes := range []int{1, 3} {
				for name, settings := range map[string]string{"one-stream": "", "two-streams": "stream=each"} {
					t.Run(fmt.Sprint(name, "_on-", nodes), func(t *testing.T) {
						t.Parallel()
						checkResume(t, p.with(settings), nodes)
					})
				}
			}
		})
	}
}

// These releases of sarama choose each call's version by Config.Version, without asking the broker.
func TestKafkaResume_sarama(t *testing.T) {
	needKafkaApplications(t)
	for _, release := range []string{"1.38", "1.45"} {
		t.Run(release, func(t *testing.T) {
			client := countingClientNamed("kafka-sarama")
			client.build = "go build -modfile " + release + ".mod -o program ."
			p := client.install(t)
			for _, version := range []string{"1.0.0", "2.8.0", "max"} {
				t.Run(version, func(t *testing.T) {
					t.Parallel()
					checkResume(t, p.with("version="+version), 3)
				})
			}
		})
	}
}

// checkResume stops a group and adds records. The group must then get exactly those, each from its own topic.
func checkResume(t *testing.T, p countingProgram, nodes int) {
	c := harness.StartCluster(t, nodes, harness.WithKafka)
	r := newTopicsRun(t, c.Nodes[0], c.KafkaAddrs()...)
	producer := r.startProducer(p)
	g := r.startGroup(p, bothTopics...)
	halt := r.flow()
	r.awaitReading()
	halt()
	add := func() {
		r.awaitAnswers()
		g.expectFrom(r.sent())
		r.send(resumeRecords)
		r.awaitAnswers()
		r.wantProducersRunning()
	}

	add()
	r.awaitHandled()
	// @platformatic/kafka drops its last commit if it is closed while another one is in flight.
	client := dialAsKafkaGuest(t, r.addrs)
	var committed int
	rig.Retry(t, hangs, func() error {
		offsets, err := kafkaCommits(t.Context(), client, g.name)
		committed = 0
		for _, offset := range offsets {
			committed += int(offset)
		}
		if err == nil && committed != r.sent() {
			return fmt.Errorf("K4: the group's commits %v cover %d of %d records", offsets, committed, r.sent())
		}
		return err
	})
	stopCountingInstances(t, g.instances)

	add()
	g.beginPhase("resume")
	g.startInstance()
	r.awaitHandled()
	stopCountingInstances(t, g.instances)
	added := resumeRecords * len(bothTopics)
	if got := g.deliveries(); got != added {
		t.Errorf("K3: the group has got %d records after its restart, want %d", got, added)
	}
	if count := r.count(producer, 0); count.failed > 0 {
		t.Errorf("K5: the producer has given up records: %v", count)
	}
	t.Logf("FIGURE %s: committed %d records, and then got %d of %d added ones", t.Name(), committed, g.deliveries(), added)
}
