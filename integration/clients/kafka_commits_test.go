package clients

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const (
	commitInterval = 10 * time.Millisecond
	// commitsPerStage is how often each client commits at least before the cluster changes again.
	commitsPerStage = 50
)

// Java and franz-go commit all the time through each node, while three nodes are upgraded from the last release.
// Each node leads a partition, so each commit in the mixed cluster reaches leaders of both releases.
//
// A clean stop writes even the offsets that are only acknowledged. So all nodes are also killed in each mixed stage.
func TestKafkaCommits_upgrade(t *testing.T) {
	needKafkaApplications(t)
	java := countingClientNamed("kafka-java").install(t)
	c := startRuleClusterOf(t, harness.LastRelease, false)
	first := c.Nodes[0]
	second := c.Nodes[1]
	last := c.Nodes[2]
	createBothTopics(t, first, topicPartitions)
	r := &commitRun{t: t, cluster: c}
	for _, n := range c.Nodes {
		r.add("java-"+n.Name, n, startJavaCommitClient(t, java, c.addrs, "java-"+n.Name))
		r.add("franz-"+n.Name, n, newFranzCommitClient(t, c, "franz-"+n.Name))
	}
	halt := r.start()
	r.spread()
	for _, n := range []*harness.Node{first, second} {
		r.upgrade(n)
		r.spread()
		r.killAll()
		r.spread()
	}

	// This producer's connection stays open while the upgrade ends.
	const purged = secondTopic + "-0"
	moveLeaders(t, first, purged)
	producer := newPurgingProducer(t, c.addrs, secondTopic, 0, c.dialer("purging"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	producer.send(1, 15)
	lastUpgrade := time.Now()
	r.upgrade(last)
	upgraded := time.Now()
	r.awaitCommits(func(*committer, ruleCall) bool { return true })
	halt()
	r.report(lastUpgrade, upgraded)

	producer.send(1, 15)
	if call := c.lastCall("purging", kmsg.Produce); call.node != first.Name || call.connected.After(lastUpgrade) {
		t.Errorf("the producer has connected again since the last upgrade began: %v", call)
	}
	producer.purgeBefore("a move after the upgrade", func() { moveLeaders(t, second, purged) })
}

// A commitRun has clients that read each commit back before they make the next one.
type commitRun struct {
	t          *testing.T
	cluster    *ruleCluster
	committers []*committer
	// gate is held for reading from the read-back of one commit to the answer of the next.
	gate sync.RWMutex

	mu sync.Mutex // guards the committers' counts
}

type committer struct {
	name   string
	home   *harness.Node
	client commitClient

	acknowledged []acknowledgedCommit
	failed, lost int
}

type acknowledgedCommit struct {
	position groupPosition
	call     ruleCall
}

func (r *commitRun) add(name string, home *harness.Node, client commitClient) {
	r.committers = append(r.committers, &committer{name: name, home: home, client: client})
}

func (r *commitRun) start() (halt func()) {
	halted := make(chan struct{})
	var running sync.WaitGroup
	for _, c := range r.committers {
		running.Go(func() {
			var last *acknowledgedCommit
			for offset, ticks := int64(1), time.Tick(commitInterval); ; offset++ {
				select {
				case <-ticks:
					r.gate.RLock()
					r.readBack(c, last)
					last = r.commit(c, offset)
					r.gate.RUnlock()
				case <-halted:
					r.readBack(c, last)
					return
				}
			}
		})
	}
	halt = sync.OnceFunc(func() { close(halted); running.Wait() })
	r.t.Cleanup(halt)
	return halt
}

// commit returns nil if the commit fails.
func (r *commitRun) commit(c *committer, offset int64) *acknowledgedCommit {
	commit := acknowledgedCommit{position: groupPosition{offset: offset, metadata: fmt.Sprint("note-", offset)}}
	err := c.client.commit(commit.position)
	commit.call = r.cluster.lastCall(c.name, kmsg.OffsetCommit)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		if c.failed++; c.failed == 1 { // the report counts the others
			r.t.Errorf("K5: commit %d of %s has failed: %v; its last answer was %v", offset, c.name, err, commit.call)
		}
		return nil
	}
	c.acknowledged = append(c.acknowledged, commit)
	return &commit
}

func (r *commitRun) readBack(c *committer, commit *acknowledgedCommit) {
	if commit == nil {
		return
	}
	positions, err := c.client.fetch()
	if err != nil || len(positions) != topicPartitions {
		r.t.Errorf("K5: %s can't fetch its offsets: %v, %v", c.name, positions, err)
		return
	}
	if !slices.ContainsFunc(positions, func(got groupPosition) bool { return got != commit.position }) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.lost++; c.lost == 1 {
		r.t.Errorf("K4: %s has committed %v through %s, and then got %v", c.name, commit.position, commit.call.node, positions)
	}
}

// awaitCommits waits until each client has made commitsPerStage further commits that count.
func (r *commitRun) awaitCommits(counts func(*committer, ruleCall) bool) {
	r.t.Helper()
	begin := time.Now()
	for _, c := range r.committers {
		rig.Within(r.t, "K5: "+c.name+" commits", hangs, func() bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			recent := c.acknowledged[max(len(c.acknowledged)-commitsPerStage, 0):]
			return len(recent) == commitsPerStage && !slices.ContainsFunc(recent, func(commit acknowledgedCommit) bool {
				return commit.call.sent.Before(begin) || !counts(c, commit.call)
			})
		})
	}
}

// spread gives each node one partition and its own clients, and lets those commit. They may move on when it stops.
func (r *commitRun) spread() {
	r.t.Helper()
	awaitHealthyCluster(r.t, r.cluster.Cluster)
	for i, n := range r.cluster.Nodes {
		moveLeaders(r.t, n, fmt.Sprint(countedTopic, "-", i))
	}
	for _, c := range r.committers {
		r.cluster.route(c.name, c.home)
	}
	r.awaitCommits(func(c *committer, call ruleCall) bool { return call.node == c.home.Name })
	r.cluster.locked(func() { clear(r.cluster.routes) })
	for i, n := range r.cluster.Nodes {
		wantLeader(r.t, r.cluster.Cluster, n, fmt.Sprint(countedTopic, "-", i))
	}
}

// upgrade also lets the clients commit while the node is away.
func (r *commitRun) upgrade(n *harness.Node) {
	r.t.Helper()
	r.t.Log("upgrading", n.Name)
	n.Stop()
	r.awaitCommits(func(_ *committer, call ruleCall) bool { return call.node != n.Name })
	harness.Must(r.t, n.TryUpgrade())
	awaitHealthyCluster(r.t, r.cluster.Cluster)
}

// killAll holds the clients back meanwhile, because their commits may fail without a quorum. Each then reads its last one back.
func (r *commitRun) killAll() {
	r.t.Helper()
	r.t.Log("killing all nodes")
	r.gate.Lock()
	defer r.gate.Unlock()
	for _, n := range r.cluster.Nodes {
		n.Kill()
	}
	r.cluster.Restart(r.cluster.Nodes...)
	awaitHealthyCluster(r.t, r.cluster.Cluster)
}

// report needs halted clients. It gets the times at which the last node's upgrade began and ended.
func (r *commitRun) report(began, ended time.Time) {
	r.t.Helper()
	onOldConnections := 0
	for _, c := range r.committers {
		for _, commit := range c.acknowledged {
			if commit.call.connected.Before(began) && commit.call.sent.After(ended) {
				onOldConnections++
			}
		}
		r.t.Logf("FIGURE %s, %s: %d commits failed; %d were acknowledged, and %d of those lost", r.t.Name(), c.name, c.failed, len(c.acknowledged), c.lost)
	}
	retried := r.cluster.callsThat(func(call ruleCall) bool { return call.key == kmsg.OffsetCommit && call.code != 0 })
	r.t.Logf("FIGURE %s: the libraries got %d errors for commits; %d later commits used a connection from before the last upgrade",
		r.t.Name(), len(retried), onOldConnections)
	if onOldConnections == 0 {
		r.t.Error("no client has kept its connection through the last upgrade")
	}
}
