//go:build linux

package faults

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/goclient/torture/operator"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/internal/nettest"
)

const (
	// A fault lasts longer than the timeouts of links, gossip and raft.
	holdMin, holdMax = 5 * time.Second, 12 * time.Second
	// calm is the time between rounds, in which clients must work again.
	calm = 3 * time.Second
	// attemptsMax bounds the tries of a required round that has no effect.
	attemptsMax = 4
)

// Injector owns a cluster and causes its faults.
type Injector struct {
	// Cluster holds the current members.
	Cluster *harness.Cluster

	t        testing.TB
	plan     Plan
	recorder *history.Recorder
	random   *rand.Rand
	network  network
	wires    *harness.Wires          // nil without root
	disks    map[*harness.Node]*disk // empty without root
	keys     keys
	spare    *harness.Node // is stopped, has an empty disk, and joins next

	streams  []string // the faults aim at these
	all      []string // except the operator's
	awaited  []string // settle waits for these
	announce func(members []*harness.Node)

	operator *operator.Operator // may be nil
	operated []string           // its streams

	running  map[*harness.Node]bool         // the nodes that must not exit
	starting map[*harness.Node]func() error // waits until the node is ready
	sampled  time.Time

	// The state of the current round. The leaders are those at its start.
	stream             string // the faults aim at this stream
	leader, metaLeader *harness.Node
	victims            []*harness.Node
	leaving            *harness.Node // the node that the operator has removed
	until              time.Time     // when the repairs begin
}

// Start starts the nodes with the given flags. Their logs go to the folder logs when the test ends.
func Start(t testing.TB, plan Plan, recorder *history.Recorder, logs string, args ...string) *Injector {
	in := &Injector{
		t: t, plan: plan, recorder: recorder, random: rand.New(rand.NewPCG(plan.Seed, 1)),
		disks: map[*harness.Node]*disk{}, running: map[*harness.Node]bool{}, starting: map[*harness.Node]func() error{},
	}
	// The proxies read the start of each connection, which certificates would hide.
	in.keys = keys{dir: t.TempDir(), certificates: plan.Root && plan.Seed/2%2 == 1}
	args = append(slices.Clone(args), "--bootstrap-expect", strconv.Itoa(plan.Nodes))
	count := plan.Nodes
	if count > 1 {
		count++ // the spare
	}
	if plan.Root {
		in.Cluster, in.wires = harness.PrepareInNamespaces(t, count, !in.keys.certificates, args...)
		in.wires.SetLatency(plan.Latency)
		in.network = in.wires
	} else {
		var proxies *harness.Network
		in.Cluster, proxies = harness.PreparePartitionable(t, count, args...)
		proxies.Link.SetRoundTrip(2 * plan.Latency)
		in.network = proxies
	}
	steps, err := in.keys.rotation()
	in.must(err)
	for _, n := range in.Cluster.Nodes {
		in.equip(n)
		for _, step := range steps {
			in.must(step(n))
		}
		t.Cleanup(func() { in.must(os.WriteFile(filepath.Join(logs, n.Name+".log"), []byte(n.Log()), 0o644)) })
	}
	if count > 1 {
		in.spare = in.Cluster.Nodes[plan.Nodes]
		in.Cluster.Nodes = in.Cluster.Others(in.spare)
	}
	in.launch(in.Cluster.Nodes...)
	in.awaitReady()
	return in
}

// equip gives a node its disk, clock, key files and program.
func (in *Injector) equip(n *harness.Node) {
	n.DataDir = filepath.Join(os.TempDir(), n.Name+".disk")
	in.must(os.Mkdir(n.DataDir, 0o700))
	if in.plan.Root {
		in.disks[n] = &disk{dir: n.DataDir, image: n.DataDir + ".img"}
		in.must(in.disks[n].create(diskBytes))
	}
	n.SetClock(0)
	n.AddArgs(in.keys.flags(n)...)
	host, _, _ := net.SplitHostPort(n.Stream)
	n.AMQP = net.JoinHostPort(host, strconv.Itoa(nettest.FreePort(in.t)))
	n.AddArgs("--amqp-addr", n.AMQP)
	n.Use(cmp.Or(in.plan.Old, in.plan.Program))
}

// Run carries the plan out, and leaves the cluster healthy. It aims at streams that have a replica on
// every node, and calls announce when the members change. It ends the test unless all streams recover
// from each round.
func (in *Injector) Run(streams, all []string, announce func(members []*harness.Node)) {
	in.streams = streams
	in.all = all
	in.announce = announce
	end := time.Now().Add(in.plan.Time)
	in.releaseOperator()
	in.sleep(calm)
	for _, round := range in.plan.required() {
		for attempt := 1; !in.round(round, streams[0], holdMin); attempt++ {
			if attempt == attemptsMax {
				in.must(fmt.Errorf("%s had no effect in %d attempts", round[0].name, attempt))
			}
		}
	}
	for round := range in.plan.further() {
		if time.Until(end) < holdMin {
			break
		}
		in.round(round, pick(in.random, streams), in.between(holdMin, holdMax))
	}
	in.finishOperator()
}

// round causes and repairs some faults, and reports whether all of them took effect.
func (in *Injector) round(kinds []kind, stream string, hold time.Duration) bool {
	in.stream = stream
	in.victims = nil
	in.prepareOperator(kinds[0])
	in.settle()
	if !kinds[0].has(destroys) {
		in.releaseOperator()
	}
	var faults []*fault
	var repairs []repair
	for i, k := range kinds {
		if i > 0 && !kinds[0].has(paired) { // a membership change would be over by then
			in.sleep(in.between(0, holdMin/2))
		}
		in.until = time.Now().Add(hold)
		f := in.newFault(k.name)
		defer f.end() // the checkers need it even if the test ends here
		faults = append(faults, f)
		repairs = append(repairs, k.cause(f))
	}
	in.releaseOperator()
	in.sleep(time.Until(in.until))
	in.endRemovals(kinds[0])
	for i, f := range slices.Backward(faults) {
		if !repairs[i]() {
			f.event.Detail = strings.TrimSpace(f.event.Kind + " " + f.event.Detail)
			f.event.Kind = NoEffect
		}
	}
	in.awaitReady()
	for _, f := range faults {
		f.end()
	}
	next := time.Now().Add(calm)
	in.settle()
	in.tidy()
	in.releaseOperator()
	in.sleep(time.Until(next))
	return !slices.ContainsFunc(faults, func(f *fault) bool { return f.event.Kind == NoEffect })
}

func (in *Injector) between(least, most time.Duration) time.Duration {
	return least + time.Duration(in.random.Int64N(int64(most-least)))
}

// must ends the run after an error. Standard error is the terminal; the test's output is a file.
func (in *Injector) must(err error) {
	in.t.Helper()
	if err != nil {
		fmt.Fprintln(os.Stderr, "The run ends early:", err)
		in.t.Fatal(err)
	}
}

// fault is one fault in progress.
type fault struct {
	*Injector
	event history.Fault
}

func (in *Injector) newFault(kind string) *fault {
	return &fault{in, history.Fault{Kind: kind, Effect: history.Harmless, Start: in.recorder.Now()}}
}

// hit declares what the fault does to which nodes, and returns the nodes.
func (f *fault) hit(effect history.Effect, nodes []*harness.Node) []*harness.Node {
	f.event.Effect = effect
	for _, n := range nodes {
		f.event.Nodes = append(f.event.Nodes, n.Name)
	}
	f.victims = append(f.victims, nodes...)
	return nodes
}

// end records and prints the fault, once.
func (f *fault) end() {
	if e := &f.event; e.End == 0 {
		e.End = f.recorder.Now()
		f.recorder.Record(history.Event{Fault: e})
		fmt.Fprintf(os.Stderr, "%6.1f s to %6.1f s  %-20s %s %s\n", e.Start.Seconds(), e.End.Seconds(), e.Kind, strings.Join(e.Nodes, ","), e.Detail)
	}
}

// done is the repair of a fault that is already over.
func done(tookEffect bool) repair { return func() bool { return tookEffect } }
