package clients

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// KafkaJS commits -1 in a copy of a group's offsets, for a partition without an offset, and in resetOffsets. As on
// Kafka, the group then has no offset, so it starts by fromBeginning.
func TestKafkaOffsets_scriptOnKafkaJS(t *testing.T) {
	needKafkaApplications(t)
	p := countingClientNamed("kafka-js").install(t).with("fromBeginning=true")
	n := harness.Start(t, harness.WithKafka)
	r := newTopicsRun(t, n, n.Kafka)
	g := newCountingGroup(t, p, "new", r.addrs, countedTopic)
	producer := rig.KafkaClient(t, n)
	var stored []countedRecord
	// add returns the records that it has added, ten to each partition.
	add := func() []countedRecord {
		first := len(stored)
		for i := range 10 * topicPartitions {
			record := plainNumber(len(stored))
			record.Topic = countedTopic
			record.Partition = int32(i / 10)
			harness.Must(t, producer.ProduceSync(t.Context(), record).FirstErr())
			stored = append(stored, countedRecord{number: len(stored), topic: record.Topic, partition: record.Partition, offset: record.Offset})
		}
		return stored[first:]
	}
	script := func(args ...string) {
		run(t, p.dir, slices.Concat([]string{"env"}, p.environment(r.addrs), []string{"node", "offsets.js", countedTopic, g.name}, args)...)
	}
	wantRead := func(after string, want []countedRecord) {
		t.Helper()
		g.expectFrom(0)
		g.beginPhase(after)
		g.startInstance()
		awaitHandled(t, []*countingGroup{g}, want)
		stopCountingInstances(t, g.instances)
		if g.deliveries() != len(want) {
			t.Errorf("K3: the group has got %d records after %s, want %d", g.deliveries(), after, len(want))
		}
		t.Logf("FIGURE %s: got %d of %d records after %s", t.Name(), g.deliveries(), len(want), after)
	}

	add()
	rig.Site{T: t, Node: n}.Run("tracking set " + countedTopic + "-0 old 3 --yes")
	script("copy", "old")
	wantRead("a copy", stored[4:])

	add()
	script("latest")
	add()
	wantRead("a reset that deletes the offsets", stored)

	script("earliest")
	wantRead("a reset to the start", stored)
}
