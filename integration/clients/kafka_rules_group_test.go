package clients

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/wait"
)

const (
	// ruleWithin bounds every wait. It is below the clients' default session of 45 s, so a wait that only a session's
	// end would finish fails.
	ruleWithin = 40 * time.Second
	// rulePace is the pause between two records of a partition.
	rulePace = 250 * time.Millisecond
)

// A ruleGroup is one test's group. Its topics get records all the time, and finish checks what the members have read.
type ruleGroup struct {
	*ruleCluster
	t        *testing.T
	programs map[bool]program // by whether it is Java's
	name     string
	topics   []string
	members  []*scriptedMember
	// mayRepeat and mayFail are for tests in which a member loses its partitions, or its application gets an error.
	mayRepeat, mayFail bool

	producer  *kgo.Client
	producing sync.WaitGroup
	stops     map[string]func() // by partition; each ends its records

	mu   sync.Mutex // guards what follows
	log  []scriptedEvent
	ends map[string]int // by partition, after the last acknowledged record
}

var ruleGroups atomic.Int32

func newRuleGroup(t *testing.T, c *ruleCluster, programs map[bool]program) *ruleGroup {
	g := &ruleGroup{ruleCluster: c, t: t, programs: programs, name: fmt.Sprint("g", ruleGroups.Add(1)), stops: map[string]func(){}, ends: map[string]int{}}
	g.producer = g.newClient()
	t.Cleanup(func() {
		g.stopProducing(g.partitions()...)
		g.producing.Wait()
		if t.Failed() || testing.Verbose() && *ruleStories {
			t.Log("what the members did and got:\n" + g.story())
		}
	})
	return g
}

func (g *ruleGroup) newClient() *kgo.Client {
	c, err := kgo.NewClient(kgo.SeedBrokers(g.addrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(200*time.Millisecond))
	harness.Must(g.t, err)
	g.t.Cleanup(c.Close)
	return c
}

func (g *ruleGroup) run(args ...string) {
	g.t.Helper()
	g.anyNode().Run(g.t, args...).Want(0)
}

func (g *ruleGroup) anyNode() *harness.Node {
	return g.Nodes[slices.IndexFunc(g.Nodes, (*harness.Node).Running)]
}

// addTopic creates a topic, and begins to produce to it.
func (g *ruleGroup) addTopic(partitions int) string {
	g.t.Helper()
	topic := fmt.Sprint(g.name, "t", len(g.topics))
	g.topics = append(g.topics, topic)
	g.run("super", "create", topic, "--partitions", strconv.Itoa(partitions))
	for p := range partitions {
		harness.Must(g.t, g.AwaitFollowed(fmt.Sprint(topic, "-", p)))
		g.produce(topic, p)
	}
	return topic
}

func (g *ruleGroup) produce(topic string, partition int) {
	name := fmt.Sprint(topic, "/", partition)
	ctx, stop := context.WithCancel(context.Background())
	g.stops[name] = stop
	producer := g.producer
	g.producing.Go(func() {
		for wait.Sleep(ctx, rulePace) {
			producer.Produce(context.Background(), &kgo.Record{Topic: topic, Partition: int32(partition)}, func(r *kgo.Record, err error) {
				g.mu.Lock()
				defer g.mu.Unlock()
				if err == nil && ctx.Err() == nil {
					g.ends[name] = max(g.ends[name], int(r.Offset)+1)
				}
			})
		}
	})
}

func (g *ruleGroup) stopProducing(partitions ...string) {
	for _, p := range partitions {
		g.stops[p]()
	}
}

// forget ends the records and the checks of a topic.
func (g *ruleGroup) forget(topic string) {
	maps.DeleteFunc(g.stops, func(p string, stop func()) bool {
		if strings.HasPrefix(p, topic+"/") {
			stop()
			return true
		}
		return false
	})
}

func (g *ruleGroup) partitions() []string { return slices.Sorted(maps.Keys(g.stops)) }

func (g *ruleGroup) end(partition string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.ends[partition]
}

func (g *ruleGroup) add(e scriptedEvent) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.log = append(g.log, e)
}

func (g *ruleGroup) eventsThat(match func(scriptedEvent) bool) (list []scriptedEvent) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, e := range g.log {
		if match(e) {
			list = append(list, e)
		}
	}
	slices.SortStableFunc(list, func(a, b scriptedEvent) int { return a.at.Compare(b.at) })
	return list
}

func (g *ruleGroup) await(what string, is func() bool) time.Duration {
	g.t.Helper()
	return rig.Within(g.t, what, ruleWithin, is)
}

// awaitShared waits until the members hold equal shares of all partitions, and read them.
func (g *ruleGroup) awaitShared(members ...*scriptedMember) time.Duration {
	g.t.Helper()
	return g.awaitHolders(1, members...)
}

// awaitHolders is awaitShared for shares that may differ by some partitions.
func (g *ruleGroup) awaitHolders(differenceMax int, members ...*scriptedMember) time.Duration {
	g.t.Helper()
	began := time.Now()
	return rig.Retry(g.t, ruleWithin, func() error {
		shares := map[string][]string{}
		var all []string
		var counts []int
		for _, m := range members {
			held := m.holds()
			shares[m.id] = held
			all = append(all, held...)
			counts = append(counts, len(held))
		}
		slices.Sort(all)
		if !slices.Equal(all, g.partitions()) || slices.Max(counts)-slices.Min(counts) > differenceMax {
			return fmt.Errorf("K5: the members hold %v", shares)
		}
		for _, m := range members {
			if idle := m.idle(began, shares[m.id]); len(idle) > 0 {
				return fmt.Errorf("K5: %s reads nothing from %v", m.id, idle)
			}
		}
		return nil
	})
}

// idle returns those of the partitions from which the member has read nothing since a time, or since it got them.
func (m *scriptedMember) idle(since time.Time, partitions []string) []string {
	reads := map[string]bool{}
	for _, e := range m.events("assigned", "record") {
		for _, p := range e.args {
			reads[p] = e.verb == "record" && e.at.After(since)
		}
	}
	return slices.DeleteFunc(slices.Clone(partitions), func(p string) bool { return reads[p] })
}

// wantUndisturbed waits for some more heartbeats, and checks that the members have not rejoined since a time.
func (g *ruleGroup) wantUndisturbed(since time.Time, members ...*scriptedMember) {
	g.t.Helper()
	now := time.Now()
	for _, m := range members {
		g.await(m.id+" gets answers to its heartbeats", func() bool { return len(m.calls(kmsg.Heartbeat, now, 0)) >= 3 })
		if joins := m.calls(kmsg.JoinGroup, since); len(joins) > 0 || len(m.gaveUp(since)) > 0 {
			g.t.Fatalf("K6: %s has given up %v, and rejoined %d times", m.id, m.gaveUp(since), len(joins))
		}
	}
}

// settle is awaitShared, and then waits until the members have stopped rejoining.
func (g *ruleGroup) settle(members ...*scriptedMember) {
	g.t.Helper()
	g.awaitShared(members...)
	g.awaitQuiet(members...)
	g.awaitShared(members...)
}

func (g *ruleGroup) awaitQuiet(members ...*scriptedMember) {
	g.t.Helper()
	g.await("the members stop rejoining", func() bool {
		var last time.Time
		for _, m := range members {
			for _, join := range m.calls(kmsg.JoinGroup, last) {
				last = join.answered
			}
		}
		return !slices.ContainsFunc(members, func(m *scriptedMember) bool { return m.process != nil && len(m.calls(kmsg.Heartbeat, last, 0)) < 2 })
	})
}

// entries returns what a node's catalog has about the group, by partition.
func (g *ruleGroup) entries(n *harness.Node) map[string][]admin.GroupMember {
	entries := map[string][]admin.GroupMember{}
	for _, group := range rig.GetJSON[[]admin.Group](g.t, n, "/api/v1/groups") {
		if group.Name == g.name {
			entries[strings.Replace(group.Stream, "-", "/", 1)] = group.Members
		}
	}
	return entries
}

// node returns the one that has answered the member's last heartbeat.
func (m *scriptedMember) node() *harness.Node {
	beats := m.calls(kmsg.Heartbeat, time.Time{})
	return m.group.Named(beats[len(beats)-1].node)
}

// finish checks what holds in every test.
func (g *ruleGroup) finish() {
	g.t.Helper()
	g.stopProducing(g.partitions()...)
	rig.Retry(g.t, ruleWithin, func() error {
		reads := g.reads()
		for _, p := range g.partitions() {
			for offset := range g.end(p) {
				if reads[fmt.Sprint(p, " ", offset)] == 0 {
					return fmt.Errorf("K3: no member has read offset %d of %s, which ends at %d", offset, p, g.end(p))
				}
			}
		}
		return nil
	})
	reads := g.reads()
	maps.DeleteFunc(reads, func(_ string, count int) bool { return count == 1 })
	if len(reads) > 0 && !g.mayRepeat {
		g.t.Errorf("K6: %d records were read again, such as %s", len(reads), slices.Min(slices.Collect(maps.Keys(reads))))
	}
	g.checkOneReader()
	for _, m := range g.members {
		if failures := m.events("error"); len(failures) > 0 && !g.mayFail {
			g.t.Errorf("the application of %s got %s", m.id, failures[0].args)
		}
		m.checkGenerations()
	}
}

// reads counts how often each record was read.
func (g *ruleGroup) reads() map[string]int {
	reads := map[string]int{}
	for _, e := range g.eventsThat(func(e scriptedEvent) bool { return e.verb == "record" }) {
		reads[strings.Join(e.args, " ")]++
	}
	return reads
}

func (g *ruleGroup) checkOneReader() {
	g.t.Helper()
	holders := map[string]*scriptedMember{}
	for _, e := range g.eventsThat(func(e scriptedEvent) bool { return e.verb != "record" }) {
		switch e.verb {
		case "assigned":
			for _, p := range e.args {
				if other := holders[p]; other != nil && other != e.member {
					g.t.Errorf("V25: %s got %s while %s had it", e.member.id, p, other.id)
				}
				holders[p] = e.member
			}
		case "revoked", "lost", "gone":
			maps.DeleteFunc(holders, func(p string, m *scriptedMember) bool {
				named := e.verb == "gone" || slices.Contains(e.args, p)
				return m == e.member && named
			})
		}
	}
}

// checkGenerations checks that each join under one member id has got a higher generation.
func (m *scriptedMember) checkGenerations() {
	m.group.t.Helper()
	last := map[string]int32{}
	for _, call := range m.calls(kmsg.JoinGroup, time.Time{}, 0) {
		a := call.answer.(*kmsg.JoinGroupResponse)
		if a.Generation <= last[a.MemberID] {
			m.group.t.Errorf("%s got generation %d after %d", m.id, a.Generation, last[a.MemberID])
		}
		last[a.MemberID] = a.Generation
	}
}

// story lists the members' events and calls by time. It leaves out records, and calls that repeat the last of their kind.
func (g *ruleGroup) story() string {
	var lines []string
	tell := func(at time.Time, member, text string) {
		lines = append(lines, fmt.Sprintf("%s %s %.200s", at.Format("15:04:05.000"), member, text))
	}
	for _, e := range g.eventsThat(func(e scriptedEvent) bool { return e.verb != "record" && e.verb != "done" }) {
		tell(e.at, e.member.id, e.verb+" "+strings.Join(e.args, " "))
	}
	last := map[string]string{}
	for _, call := range g.callsThat(func(c ruleCall) bool { return strings.HasPrefix(c.client, g.name+"-") }) {
		if kind := call.client + call.key.Name(); last[kind] != call.String() {
			last[kind] = call.String()
			tell(call.answered, call.client, "    "+call.String())
		}
	}
	slices.Sort(lines)
	return strings.Join(lines[max(len(lines)-200, 0):], "\n")
}
