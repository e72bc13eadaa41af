package clients

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Parallel Consumer's offset stands still at a failing record, and its commits list the finished records behind that
// one in their metadata. So it repeats all of those after a restart, unless it gets the metadata back.
func TestKafkaParallelConsumer(t *testing.T) {
	needKafkaApplications(t)
	p := countingClient{language: language{name: "kafka-parallel", build: mavenBuild, command: countingClientNamed("kafka-java").command}}.install(t)
	t.Run("on-kafka", func(t *testing.T) {
		restartParallelConsumer(t, p, countOnKafka(t, 1, countedTopic), func() {})
	})
	t.Run("on-millrace", func(t *testing.T) {
		restartParallelConsumer(t, p, countOnMillrace(t, harness.StartCluster(t, 3, harness.WithKafka), 1), func() {})
	})
	t.Run("with-a-killed-leader", func(t *testing.T) {
		c := harness.StartCluster(t, 3, harness.WithKafka)
		restartParallelConsumer(t, p, countOnMillrace(t, c, 1), func() { c.Leader(countedTopic + "-0").Kill() })
	})
}

// restartParallelConsumer runs the application with a failing record, and then without. The topic has one partition.
func restartParallelConsumer(t *testing.T, p countingProgram, cluster countingCluster, betweenRuns func()) {
	const (
		count   = 1000
		failing = 10
	)
	cluster.permit(true)
	cluster.awaitHealthy()
	client := dialAsKafkaGuest(t, cluster.addrs, kgo.DefaultProduceTopic(countedTopic))
	stored := produceNumbers(t, client, 0, count)
	g := newCountingGroup(t, p.with(fmt.Sprint("failing=", failing)), p.name, cluster.addrs, countedTopic)
	awaitCommit := func(want int64) {
		t.Helper()
		rig.Retry(t, hangs, func() error {
			offsets, err := kafkaCommits(t.Context(), client, g.name)
			if err == nil && !slices.Equal(offsets, []int64{want}) {
				return fmt.Errorf("K4: the group has committed %v, want %d", offsets, want)
			}
			return err
		})
	}

	g.startInstance()
	awaitHandled(t, []*countingGroup{g}, slices.Concat(stored[:failing], stored[failing+1:]))
	stopCountingInstances(t, g.instances)
	awaitCommit(failing)
	betweenRuns()

	g.program = p
	g.expectFrom(0)
	g.beginPhase("restart")
	g.startInstance()
	awaitHandled(t, []*countingGroup{g}, stored[failing:failing+1])
	// The commit behind a new record shows that the application has finished all earlier ones.
	awaitHandled(t, []*countingGroup{g}, produceNumbers(t, client, count, 1))
	awaitCommit(count + 1)
	stopCountingInstances(t, g.instances)
	repeated := g.deliveries() - 1
	t.Logf("FIGURE %s: %d of %d records repeated after the restart", t.Name(), repeated, count)
	if repeated != 1 {
		t.Errorf("K4: %d records were repeated, want only the failing one", repeated)
	}
}
