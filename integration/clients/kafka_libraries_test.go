package clients

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const phaseRestart = "application restart"

// libraryPartitions lets each member read several partitions from each node, so that the partitions of one Fetch
// move to different nodes when theirs goes away. It is odd, because kafka-go's round robin spans both topics.
const libraryPartitions = 15

// Each library produces keyed records to two topics, and its group reads those of all libraries in its set.
// No group may miss an acknowledged record, and no process may stop.
func TestKafkaLibraries(t *testing.T) {
	forLibrarySets(t, func(t *testing.T, programs []countingProgram) {
		c := harness.StartCluster(t, 3, harness.WithKafka, "--stop-drain-timeout", "5s") // the default outside tests
		createBothTopics(t, c.Nodes[0], libraryPartitions)
		r := &librariesRun{topicsRun: newTopicsRunAt(t, c.KafkaAddrs(), libraryPartitions), cluster: millraceNodes(t, c)}
		r.play(programs)
	})
}

// The same libraries meet the same faults on three nodes of Kafka. Only a stop here can excuse one on Millrace.
func TestKafkaLibraries_onKafka(t *testing.T) {
	forLibrarySets(t, func(t *testing.T, programs []countingProgram) {
		cluster := countOnKafka(t, libraryPartitions, bothTopics...)
		cluster.permit(true)
		r := &librariesRun{topicsRun: newTopicsRunAt(t, cluster.addrs, libraryPartitions), cluster: cluster, onKafka: true}
		tolerant := slices.Clone(programs)
		for i := range tolerant {
			tolerant[i].stopsAt = libraryPhases
		}
		r.play(tolerant)
		for _, p := range programs {
			for _, phase := range libraryPhases {
				if slices.Contains(p.stopsAt, phase) && !slices.Contains(r.totals[p.name].stoppedAt, phase) {
					t.Errorf("%s outlasts the phase %q on Kafka, so it must on Millrace too", p.name, phase)
				}
			}
		}
	})
}

var libraryPhases = []string{phaseRestart, phaseKilled, phaseRolling}

// forLibrarySets runs a subtest for each set that has a chosen library.
func forLibrarySets(t *testing.T, test func(*testing.T, []countingProgram)) {
	needKafkaApplications(t)
	found := false
	for _, set := range librarySets {
		if !slices.ContainsFunc(set.libraries, isChosenApplication) {
			continue
		}
		found = true
		t.Run(set.name, func(t *testing.T) {
			var programs []countingProgram
			for _, name := range set.libraries {
				if isChosenApplication(name) {
					programs = append(programs, installLibrary(t, name))
				}
			}
			test(t, programs)
		})
	}
	if !found {
		t.Fatalf("APPLICATIONS=%s names no library", os.Getenv("APPLICATIONS"))
	}
}

// A librariesRun takes a producer and a group of each library through libraryPhases.
type librariesRun struct {
	*topicsRun
	cluster countingCluster
	onKafka bool
	client  *kgo.Client
	victim  int                       // the node that leads a partition and coordinates every group at the start
	totals  map[string]*libraryTotals // by library
}

// libraryTotals add up what a group went through in all phases.
type libraryTotals struct {
	repeats   int
	stops     int
	stoppedAt []string // phases
}

func (r *librariesRun) play(programs []countingProgram) {
	halt := r.start(programs)
	r.phase(phaseRestart, r.restartApplications)
	r.phase(phaseKilled, r.killLeader)
	r.phase(phaseRolling, r.restartNodes)
	r.end(halt)
}

// end halts the producers, and checks that the groups have handled the last record too.
func (r *librariesRun) end(halt func()) {
	halt()
	r.awaitAnswers()
	r.wantProducersRunning()
	awaitHandled(r.t, r.groups, r.due())
	stopApplications(r.t, r.groups)
	r.printTotals()
}

// start returns once the groups have committed. The producers send until halt is called.
func (r *librariesRun) start(programs []countingProgram) (halt func()) {
	r.cluster.awaitHealthy()
	r.client = dialAsKafkaGuest(r.t, r.addrs)
	r.victim = r.awaitLeaders()[0]
	r.totals = map[string]*libraryTotals{}
	for _, p := range programs {
		r.totals[p.name] = &libraryTotals{}
		r.startGroupNamed(groupCoordinatedBy(r.t, r.client, r.addrs[r.victim], p.name), p, bothTopics...)
		if p.name != "kafka-spring" {
			r.startProducer(p)
		}
	}
	if len(r.producers) == 0 {
		r.t.Fatal("Spring's application does not produce, so choose another library of its set too")
	}
	halt = r.flow()
	r.awaitRound()
	r.awaitReading()
	r.awaitCommits()
	r.catchUp()
	return halt
}

// awaitLeaders returns the node that leads each partition.
func (r *librariesRun) awaitLeaders() (nodes []int) {
	r.t.Helper()
	request := &kmsg.MetadataRequest{}
	for _, topic := range bothTopics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	rig.Retry(r.t, countedWithin, func() error {
		answer, err := request.RequestWith(r.t.Context(), r.client.SeedBrokers()[0])
		if err != nil {
			return err
		}
		nodeOf := map[int32]int{}
		for _, b := range answer.Brokers {
			nodeOf[b.NodeID] = slices.IndexFunc(r.addrs, func(addr string) bool { return portOf(r.t, addr) == fmt.Sprint(b.Port) })
		}
		nodes = nil
		for _, topic := range answer.Topics {
			for _, p := range topic.Partitions {
				if node, led := nodeOf[p.Leader]; led {
					nodes = append(nodes, node)
				}
			}
		}
		if len(nodes) < len(bothTopics)*r.partitions {
			return errors.New("a partition has no leader")
		}
		return nil
	})
	return nodes
}

// phase runs a step, waits until the libraries have caught up, and prints what the groups went through.
func (r *librariesRun) phase(name string, step func()) {
	r.t.Logf("%s: %s", time.Now().Format(time.TimeOnly), name)
	first := r.sent()
	for _, g := range r.groups {
		g.beginPhase(name)
	}
	step()
	r.catchUp()
	awaitInstances(r.t, r.groups)
	for _, g := range r.groups {
		r.t.Logf("%s: %s", g.program, g.summary(r.acknowledged(first)))
		r.totals[g.program.name].add(g)
	}
}

func (totals *libraryTotals) add(g *countingGroup) {
	g.mu.Lock()
	defer g.mu.Unlock()
	totals.repeats += g.repeats
	totals.stops += g.stops
	if g.stops > 0 {
		totals.stoppedAt = append(totals.stoppedAt, g.phase)
	}
}

// catchUp waits until each producer has stored a new record in every partition, and the groups have all that are due.
func (r *librariesRun) catchUp() {
	r.t.Helper()
	r.awaitRound()
	r.wantProducersRunning()
	awaitHandled(r.t, r.groups, r.due())
}

// due returns the records that the groups must handle. Millrace must keep those with acks=1 too, but Kafka need not.
func (r *librariesRun) due() []countedRecord {
	return slices.DeleteFunc(r.acknowledged(0), func(record countedRecord) bool {
		return r.onKafka && r.senderOf(record.number).program.acksOne
	})
}

// restartApplications adds records while the groups are away, which a group would miss if it began at `latest` again.
// Each group returns with two members.
func (r *librariesRun) restartApplications() {
	stopApplications(r.t, r.groups)
	r.awaitRound()
	for _, g := range r.groups {
		g.startInstance()
		g.startInstance()
	}
}

// killLeader keeps the node down until the libraries have caught up without it.
func (r *librariesRun) killLeader() {
	if leaders := r.awaitLeaders(); !slices.Contains(leaders, r.victim) {
		r.victim = leaders[0]
	}
	r.cluster.nodes[r.victim].Kill()
	r.catchUp()
	r.cluster.nodes[r.victim].Restart()
	r.cluster.awaitHealthy()
}

// restartNodes lets the libraries catch up while each node is away, so that the next stop meets them at work.
func (r *librariesRun) restartNodes() {
	for _, n := range r.cluster.nodes {
		n.Stop()
		r.catchUp()
		n.Restart()
		r.cluster.awaitHealthy()
	}
}

func (r *librariesRun) printTotals() {
	for _, p := range r.producers {
		r.t.Logf("FIGURE %s, producer %s: %v", r.t.Name(), p.program, r.count(p, 0))
	}
	for _, g := range r.groups {
		records := r.acknowledged(g.from)
		handled := 0
		for _, record := range records {
			if _, ok := g.handled[record.number]; ok {
				handled++
			}
		}
		totals := r.totals[g.program.name]
		r.t.Logf("FIGURE %s, group %s: handled %d of %d acknowledged records, %d repeats, %d stops %q",
			r.t.Name(), g.program, handled, len(records), totals.repeats, totals.stops, totals.stoppedAt)
	}
}
