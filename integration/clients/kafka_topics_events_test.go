package clients

// In these tests, the same processes of Java, librdkafka and franz-go produce and consume from start to end.

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// runningPrograms are the applications that stay up through an event.
type runningPrograms struct{ java, librdkafka, franz countingProgram }

func installRunningPrograms(t *testing.T) runningPrograms {
	needKafkaApplications(t)
	return runningPrograms{
		java:       countingClientNamed("kafka-java").install(t),
		librdkafka: countingClientNamed("kafka-librdkafka").install(t),
		franz:      installFranz(t),
	}
}

// start runs a producer and a group of each library, and an idempotent producer of librdkafka. It returns once the
// groups have committed. The producers send until halt is called.
func (programs runningPrograms) start(r *topicsRun) (halt func()) {
	for _, p := range []countingProgram{programs.java, programs.librdkafka, programs.franz} {
		r.startProducer(p)
		r.startGroup(p, bothTopics...)
	}
	r.startProducer(programs.librdkafka.with(idempotent))
	halt = r.flow()
	r.awaitReading()
	r.awaitCommits()
	r.catchUp("the start")
	return halt
}

// catchUp waits until each producer has stored a new record in every partition, and the groups have all records.
func (r *topicsRun) catchUp(after string) {
	r.t.Helper()
	r.t.Log("catching up after", after)
	r.awaitRound()
	r.wantProducersRunning()
	r.awaitHandled()
}

// finish prints the counts once the groups have every record. No producer may have given up a record from a number on.
func (r *topicsRun) finish(first int) {
	r.t.Helper()
	r.awaitAnswers()
	r.wantProducersRunning()
	r.awaitHandled()
	for _, p := range r.producers {
		r.t.Logf("FIGURE %s, producer %s: %v", r.t.Name(), p.program, r.count(p, 0))
		if c := r.count(p, first); c.failed > 0 && !c.ended {
			r.t.Errorf("K5: %s has given up records: %v", p.program, c)
		}
	}
	for _, g := range r.groups {
		r.t.Logf("FIGURE %s, group %s: %s", r.t.Name(), g.program, g.summary(r.acknowledged(g.from)))
	}
}

// topicIDs are those of bothTopics. All zeros mean that a node gives none.
type topicIDs [2][16]byte

func askTopicIDs(t *testing.T, n *harness.Node) (ids topicIDs) {
	t.Helper()
	client := dialAsKafkaGuest(t, []string{n.Kafka})
	defer client.Close()
	for i, topic := range bothTopics {
		request := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
		answer, err := request.RequestWith(t.Context(), client.SeedBrokers()[0])
		harness.Must(t, err)
		harness.Must(t, kerr.ErrorForCode(answer.Topics[0].ErrorCode))
		ids[i] = answer.Topics[0].TopicID
	}
	return ids
}

func wantTopicIDs(t *testing.T, want topicIDs, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		if got := askTopicIDs(t, n); got != want {
			t.Errorf("%s gives the topics the ids %x, want %x", n.Name, got, want)
		}
	}
}

func moveLeaders(t *testing.T, to *harness.Node, streams ...string) {
	t.Helper()
	for _, stream := range streams {
		rig.Retry(t, countedWithin, func() error {
			return to.Call("PUT", "/api/v1/streams/%2F/"+stream+"/leader", admin.LeaderRequest{Node: to.Name}, nil)
		})
	}
}

func wantLeader(t *testing.T, c *harness.Cluster, want *harness.Node, streams ...string) {
	t.Helper()
	for _, stream := range streams {
		if got := c.Leader(stream); got != want {
			t.Fatalf("%s leads %s, want %s", got.Name, stream, want.Name)
		}
	}
}

// The topics keep their ids through a rolling upgrade from the last release. Leaders move during and after it.
//
// A node also serves the partitions that it does not lead, so a client that ignores a new leader shows that only
// when the former one is down. That is why the clients must catch up while each node is away.
func TestKafkaRunning_upgrade(t *testing.T) {
	programs := installRunningPrograms(t)
	c := harness.LastRelease.StartCluster(t, 3, harness.WithKafka)
	r := newTopicsRun(t, c.Nodes[0], c.KafkaAddrs()...)
	halt := programs.start(r)
	leadAllAt := func(n *harness.Node) {
		moveLeaders(t, n, topicStreams()...)
		r.catchUp("the leaders have moved to " + n.Name)
	}
	restartUpgraded := func(n *harness.Node) {
		n.Stop()
		r.catchUp(n.Name + " has stopped")
		harness.Must(t, n.TryUpgrade())
		awaitHealthyCluster(t, c)
	}

	awaitHealthyCluster(t, c)
	last := c.Nodes[2]
	ids := askTopicIDs(t, last)
	for _, n := range c.Others(last) {
		restartUpgraded(n)
		leadAllAt(n)
		leadAllAt(last)
		wantTopicIDs(t, ids, c.Nodes...)
	}
	restartUpgraded(last)
	for _, n := range c.Nodes {
		leadAllAt(n)
		restartUpgraded(n)
		wantTopicIDs(t, ids, c.Nodes...)
	}
	r.catchUp("the last restart")
	halt()
	r.finish(0)
}

// deletedFor lets every client notice that the topics are missing, as it would during a large restore.
const deletedFor = 10 * time.Second

// The topics are deleted for good and restored, which gives their streams new incarnations.
//
// If the backup lacks its last records, librdkafka's idempotent producer usually ends, as docs/reference/kafka.md says.
// All other applications must go on.
func TestKafkaRunning_restore(t *testing.T) {
	programs := installRunningPrograms(t)
	for name, losesRecords := range map[string]bool{"complete": false, "without-the-last-records": true} {
		t.Run(name, func(t *testing.T) {
			c := harness.StartCluster(t, 3, harness.WithKafka)
			operator := rig.Site{T: t, Node: c.Nodes[0]}
			r := newTopicsRun(t, c.Nodes[0], c.KafkaAddrs()...)
			halt := programs.start(r)
			ids := askTopicIDs(t, c.Nodes[0])
			table := startPrices(t, c.KafkaAddrs)
			saved := table.Next()
			folder := t.TempDir()
			if losesRecords {
				operator.Run("backup", folder)
				table.update("after the backup")
				r.catchUp("the backup")
				for _, p := range r.producers {
					p.mayEnd = p.program.settings == idempotent
				}
			}
			// A record that is deleted before the groups have it would be lost by right.
			halt()
			r.awaitAnswers()
			r.awaitHandled()
			if !losesRecords {
				operator.Run("backup", folder)
			}

			for _, topic := range bothTopics {
				operator.Run("super delete --now --yes", topic)
			}
			operator.Run("super delete --now --yes", pricesTopic)
			halt = r.flow()
			time.Sleep(deletedFor)
			operator.Run("restore", folder)
			r.catchUp("the restore")
			recovered := r.sent()
			table.LoseFrom(saved)
			table.update("after the restore")
			wantTopicIDs(t, ids, c.Nodes...)
			awaitHealthyCluster(t, c)
			c.Leader(topicStreams()[0]).Stop()
			r.catchUp("a leader has stopped")
			halt()
			r.finish(recovered)
		})
	}
}

// Two sites of three nodes advertise one address, which moves with each planned switch.
func TestKafkaRunning_switch(t *testing.T) {
	programs := installRunningPrograms(t)
	t.Run("there-and-back", func(t *testing.T) {
		s := startSwitchedSites(t, programs, harness.StartCluster, harness.StartCluster)
		ids := askTopicIDs(t, s.primary.Nodes[0])
		table := startPrices(t, s.primaryAddrs)
		for _, feed := range []string{"dr", "back"} {
			s.switchOver(feed)
			wantTopicIDs(t, ids, s.primary.Nodes...)
			table.update("after the switch of " + feed)
		}
		s.finish()
	})
	t.Run("a-table-through-a-failover", func(t *testing.T) {
		s := startSitesBehind(t, func(balancer string) string { return balancer }, harness.StartCluster, harness.StartCluster)
		table := startPrices(t, s.primaryAddrs)
		s.failOver(table, "dr")
		s.failBack(table, "back")
	})
	t.Run("from-the-last-release", func(t *testing.T) {
		s := startSwitchedSites(t, programs, harness.LastRelease.StartCluster, harness.StartCluster)
		s.switchOver("dr")
		s.finish()
	})
}

// switchedSites are two clusters with running applications.
type switchedSites struct {
	run              *topicsRun
	halt             func()
	primary, standby *harness.Cluster
	routed           atomic.Pointer[[]string] // the nodes behind the address
}

type clusterStarter func(t testing.TB, nodes int, args ...string) *harness.Cluster

func startSwitchedSites(t *testing.T, programs runningPrograms, primary, standby clusterStarter) *switchedSites {
	s := startSitesBehind(t, func(balancer string) string { return balancer }, primary, standby)
	s.halt = programs.start(s.run)
	return s
}

// startSitesBehind starts no application. The nodes advertise the address that front gives for their load balancer.
func startSitesBehind(t *testing.T, front func(balancer string) string, primary, standby clusterStarter) *switchedSites {
	s := &switchedSites{}
	s.routed.Store(new([]string))
	addr := front(fmt.Sprint("localhost:", harness.StartBalancer(t, func() []string { return *s.routed.Load() })))
	s.primary = primary(t, 3, harness.WithKafka, "--kafka-advertised", addr)
	s.standby = standby(t, 3, harness.WithKafka, "--kafka-advertised", addr)
	s.routed.Store(new(s.primary.KafkaAddrs()))
	rig.Site{T: t, Node: s.primary.Nodes[0]}.Run("user add mover --tags administrator")
	s.run = newTopicsRun(t, s.primary.Nodes[0], addr)
	return s
}

func (s *switchedSites) primaryAddrs() []string { return *s.routed.Load() }

func (s *switchedSites) switchOver(feed string) {
	s.follow(feed)
	s.swap(feed)
	s.run.catchUp("the switch of " + feed)
}

// follow returns once the standby has caught up with the primary.
func (s *switchedSites) follow(feed string) {
	operator := s.createFeed(feed)
	for _, stream := range topicStreams() {
		operator.Await(stream, mirror.CaughtUp, 1)
	}
}

// createFeed returns the standby's operator.
func (s *switchedSites) createFeed(feed string) rig.Site {
	operator := rig.Site{T: s.run.t, Node: s.standby.Nodes[0]}
	operator.Run("mirror create "+feed+" --all --replace --from-http", strings.Replace(s.primary.Nodes[0].HTTP, "//", "//mover@", 1))
	return operator
}

// swap makes a planned switch. Moving the address closes no connection.
func (s *switchedSites) swap(feed string) {
	rig.Site{T: s.run.t, Node: s.standby.Nodes[0]}.Run("mirror switch", feed)
	s.primary, s.standby = s.standby, s.primary
	s.routed.Store(new(s.primary.KafkaAddrs()))
}

// finish first makes the clients do without the former primary, and without a leader of the new one.
func (s *switchedSites) finish() {
	for _, n := range s.standby.Nodes {
		n.Kill()
	}
	awaitHealthyCluster(s.run.t, s.primary)
	s.primary.Leader(topicStreams()[0]).Stop()
	s.run.catchUp("a leader has stopped")
	s.halt()
	s.run.finish(0)
}
