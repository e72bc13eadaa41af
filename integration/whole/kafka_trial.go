package whole

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node"
)

const (
	// shortSession is the shortest that the port allows.
	shortSession = 6 * time.Second
	// spreadTime is how long a change of the catalog may take to reach every node of a healthy cluster.
	spreadTime = 250 * time.Millisecond
	// timerSlack is how late the port's timers may be.
	timerSlack = 2 * time.Second
	// shareTimeout allows for a few joins that the port holds.
	shareTimeout = 20 * time.Second
)

// trial is a group of scripted members that tries some rules. Its methods run beside the operator's goroutine.
type trial struct {
	app     *kafkaApp
	rule    string
	group   string
	seeds   []string     // the addresses of the nodes
	nodes   []*node.Node // their processes when the trial began
	admin   *scriptedMember
	clients []*kgo.Client
}

// newTrial gives the group a name that no other trial has.
func (w *world) newTrial(name string) *trial {
	w.events.add("trials", 1)
	return w.trialIn(fmt.Sprint(name, "-", w.events.all()["trials"]))
}

func (w *world) trialIn(group string) *trial {
	t := &trial{app: w.kafka, rule: "K7", group: group}
	w.aim(t)
	return t
}

// aim leads a trial's new clients to the nodes that serve the application now.
func (w *world) aim(t *trial) {
	t.seeds = nil
	t.nodes = nil
	for _, m := range w.where(w.serves) {
		t.seeds = append(t.seeds, address(m.number, kafkaPort))
		t.nodes = append(t.nodes, m.node())
	}
	t.admin = t.newMember("")
}

// conduct runs parts of trials at the same time, and ends the run if one fails.
func (w *world) conduct(parts ...func()) {
	w.pass(func() { together(parts...) })
	w.reportWorkload()
}

func together(parts ...func()) {
	var running sync.WaitGroup
	for _, part := range parts {
		running.Go(part)
	}
	running.Wait()
}

func (t *trial) open(options ...kgo.Opt) *kgo.Client {
	c := t.app.open(append(options, kgo.SeedBrokers(t.seeds...))...)
	t.clients = append(t.clients, c)
	return c
}

func (t *trial) close() {
	for _, c := range t.clients {
		c.Close()
	}
}

// fail ends the calling goroutine.
func (t *trial) fail(format string, args ...any) {
	text := fmt.Sprintf("%s: in the trial %s, %s", t.rule, t.group, fmt.Sprintf(format, args...))
	t.app.log.say("failed: " + text) // the run reports only the first
	t.app.fail("%s", text)
	runtime.Goexit()
}

func (t *trial) expect(what string, got, want error) {
	if !errors.Is(got, want) {
		t.fail("%s gives %v, not %v", what, got, want)
	}
}

func (t *trial) expectOffset(when string, want partitionOffset) {
	var got int64
	_ = t.admin.call("OffsetFetch", func(ctx context.Context, node kmsg.Requestor) (code int16, err error) {
		var answered bool
		if got, answered = fetchOffset(ctx, node, t.group, want.partition); !answered {
			err = errors.New("it gets an error")
		}
		return 0, err
	})
	if got != want.offset {
		t.fail("%s, the offset is %d, not %v", when, got, want)
	}
}

// expectIgnored commits the offset after the stored one, and checks that this changes nothing.
func (t *trial) expectIgnored(who string, m *scriptedMember, stored partitionOffset, want error) {
	t.expect("the commit of "+who, m.commit(stored.partition.at(stored.offset+1)), want)
	t.expectOffset("after the commit of "+who, stored)
}

// share lets members follow their heartbeats until they have shared the partitions of their topics fairly.
func (t *trial) share(members ...*scriptedMember) {
	for began := time.Now(); ; time.Sleep(spreadTime) {
		var busy atomic.Bool
		var parts []func()
		for _, m := range members {
			parts = append(parts, func() { busy.CompareAndSwap(false, !m.follow()) })
		}
		together(parts...)
		holders := map[topicPartition][]*scriptedMember{}
		for _, m := range members {
			for _, p := range m.held {
				if holders[p] = append(holders[p], m); len(holders[p]) > 1 {
					t.fail("two members hold %v", p)
				}
			}
		}
		first := members[0]
		why := unfair(t.app.partitionsOf(first.topics...), holders, len(members), first.assignor == rangeAssignor)
		switch {
		case why == "" && !busy.Load():
			return
		case t.app.failure.Load() != nil:
			runtime.Goexit()
		case time.Since(began) > shareTimeout && why == "":
			t.fail("the members keep rebalancing")
		case time.Since(began) > shareTimeout:
			t.fail("%s", why)
		}
	}
}

// entries returns the streams of the group's entries in a node's catalog, once for each entry.
func (t *trial) entries(n *node.Node) (streams []string) {
	for g := range n.AdminParts().Cluster.View().Groups() {
		if g.Name == t.group {
			streams = append(streams, slices.Repeat([]string{g.Stream}, len(g.Members))...)
		}
	}
	return streams
}

// expectMembers checks the group's members in the catalog, and that just the partitions of some topics have entries.
func (t *trial) expectMembers(when string, want int, topics ...string) {
	var members []catalog.KafkaMember
	if g, exists := t.nodes[0].AdminParts().Cluster.View().KafkaGroup(t.app.vhost, t.group); exists {
		members = g.Members
	}
	streams := slices.Compact(t.entries(t.nodes[0]))
	if len(members) != want || len(streams) != len(t.app.partitionsOf(topics...)) {
		t.fail("%s, the catalog has %d members on %v, not %d on %v", when, len(members), streams, want, topics)
	}
}

// partitionIn returns the partition that a stream of the application is.
func partitionIn(stream string) topicPartition {
	topic, digits, _ := strings.Cut(stream, "-")
	number, _ := strconv.Atoi(digits) // a plain stream is partition 0
	return topicPartition{topic: topic, number: int32(number)}
}
