package clients

// A restore or a recreated topic gives old offsets to new records, so a running consumer's position becomes void.
//
// The application in kafka-busy is a counting application for the worst case. While the file of its setting busy.file
// exists, it does not return from a batch to `poll`. Java's heartbeats go on meanwhile, and can join the group again.
// The application then commits its void position, unless enable.auto.commit leaves that to the library. With
// listener=true, it has a rebalance listener that commits too.

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const (
	// voidRecords are read and then lost. Three times as many take their place, so that a void position is within the log.
	voidRecords = 50
	// voidSettlesIn spans two heartbeats, in which a member confirms its new assignment.
	voidSettlesIn = 5 * time.Second
)

const phaseRecreated = "recreated topic"

// A voidRun has groups that read a topic with one partition.
type voidRun struct {
	*platform
	groups []*countingGroup
	next   int // the next record's number
}

func startVoidRun(t *testing.T, start platformStarter) *voidRun {
	r := &voidRun{platform: start(t, readerOfOrders)}
	r.createTopic(countedTopic, 1)
	r.awaitHealthy()
	return r
}

func (r *voidRun) startGroup(name string, p countingProgram) {
	p.name = name // for its log, and for errors
	g := newCountingGroup(r.t, p, name, r.addrs, countedTopic)
	g.startInstance()
	r.groups = append(r.groups, g)
}

// produce has a new client each time, because franz-go refuses a recreated topic on Kafka.
func (r *voidRun) produce(count int) []countedRecord {
	client := r.dial(kgo.DefaultProduceTopic(countedTopic), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(-1))
	defer client.Close()
	r.next += count
	return produceNumbers(r.t, client, r.next-count, count)
}

func (r *voidRun) recreate() {
	r.deleteTopic(countedTopic)
	r.createTopic(countedTopic, 1)
}

func (r *voidRun) signal(signal syscall.Signal) {
	for _, g := range r.groups {
		harness.Must(r.t, g.instances[0].process.Load().Signal(signal))
	}
}

// holderEpoch returns the epoch of a group's only member, once that has the partition.
func holderEpoch(t *testing.T, client *kgo.Client, group string) (epoch int32) {
	t.Helper()
	rig.Retry(t, countedWithin, func() error {
		described, err := describeConsumerGroup(t.Context(), client, group)
		if err != nil {
			return err
		}
		if len(described.Members) != 1 || len(described.Members[0].Assignment.TopicPartitions) == 0 {
			return fmt.Errorf("%s has the members %+v", group, described.Members)
		}
		epoch = described.Members[0].MemberEpoch
		return nil
	})
	return epoch
}

func TestKafkaVoid_java(t *testing.T) {
	needKafkaApplications(t)
	releases := map[string]countingProgram{"newest": installBusy(t, "kafka-busy", "mvn"), "4.0": installBusy(t, "kafka-busy-4.0", "mvn -Dkafka.version=4.0.0")}
	events := map[string]func(r *voidRun, backup string){
		"recreated": func(r *voidRun, _ string) { r.recreate() },
		"restored": func(r *voidRun, backup string) {
			r.deleteTopic(countedTopic)
			r.operator().Run("restore", backup)
		},
	}
	for name, event := range events {
		for state, isBusy := range map[string]bool{"busy": true, "polling": false} {
			t.Run(name+"/"+state, func(t *testing.T) { checkVoidPositions(t, releases, event, isBusy) })
		}
	}
}

func installBusy(t *testing.T, name, maven string) countingProgram {
	program := language{name: name, build: strings.Replace(mavenBuild, "mvn", maven, 1), command: countingClientNamed("kafka-java").command}
	return countingClient{language: program, folder: "kafka-busy"}.install(t)
}

// checkVoidPositions runs a group for each release, with and without a listener, and for both ways to commit.
func checkVoidPositions(t *testing.T, releases map[string]countingProgram, event func(r *voidRun, backup string), isBusy bool) {
	r := startVoidRun(t, platformOnMillrace)
	busyFile := filepath.Join(t.TempDir(), "busy")
	for release, p := range releases {
		for _, listener := range []string{"listener=true", "listener=false"} {
			for _, commits := range []string{"enable.auto.commit=true", "enable.auto.commit=false"} {
				settings := strings.Join([]string{consumerProtocol, fromEarliest, listener, commits, "busy.file=" + busyFile}, ",")
				r.startGroup(strings.Join([]string{"java", release, listener, commits}, "_"), p.with(settings))
			}
		}
	}
	awaitHandled(t, r.groups, r.produce(voidRecords))
	client := r.dial()
	awaitProtocols(t, client, r.groups)
	backup := r.backUp()
	awaitHandled(t, r.groups, r.produce(voidRecords))
	epochs := map[string]int32{} // of the groups that join again in the background; a listener holds that up until `poll`
	if isBusy {
		harness.Must(t, os.WriteFile(busyFile, nil, 0o600))
		awaitHandled(t, r.groups, r.produce(1))
		for _, g := range r.groups {
			if strings.Contains(g.program.settings, "listener=false") {
				epochs[g.name] = holderEpoch(t, client, g.name)
			}
		}
	}

	event(r, backup)
	records := r.produce(3 * voidRecords)
	if isBusy {
		for group, before := range epochs {
			rig.Within(t, group+" joins again while it is busy", countedWithin, func() bool { return holderEpoch(t, client, group) > before })
		}
		time.Sleep(voidSettlesIn)
		harness.Must(t, os.Remove(busyFile))
	}
	// A group may read from its void position first, and go back once a heartbeat has told it.
	awaitHandled(t, r.groups, records)
	awaitProtocols(t, client, r.groups)
	t.Logf("FIGURE %s: each of %d groups has read all %d records", t.Name(), len(r.groups), len(records))
}

func TestKafkaVoid_platformatic(t *testing.T)        { recreateUnderPlatformatic(t, platformOnMillrace) }
func TestKafkaVoid_platformaticOnKafka(t *testing.T) { recreateUnderPlatformatic(t, platformOnKafka) }

// recreateUnderPlatformatic replaces a topic of three records with one of ten. On Kafka, the library usually ends with
// UNKNOWN_TOPIC_ID, and its next process reads all ten.
func recreateUnderPlatformatic(t *testing.T, start platformStarter) {
	needKafkaApplications(t)
	p := installLibrary(t, "kafka-platformatic")
	p.stopsAt = []string{phaseRecreated}
	r := startVoidRun(t, start)
	r.startGroup("classic", p.with(fromEarliest+","+classicProtocol))
	r.startGroup("consumer", p.with(fromEarliest+","+consumerProtocol))
	awaitHandled(t, r.groups, r.produce(3))
	awaitProtocols(t, r.dial(), r.groups)
	for _, g := range r.groups {
		g.beginPhase(phaseRecreated)
	}
	r.signal(syscall.SIGSTOP) // or a Fetch might find the new topic still empty, and be out of range
	r.recreate()
	records := r.produce(10)
	r.signal(syscall.SIGCONT)
	awaitHandled(t, r.groups, records)
	for _, g := range r.groups {
		t.Logf("FIGURE %s, %s: %s", t.Name(), g.name, g.summary(records))
	}
}
