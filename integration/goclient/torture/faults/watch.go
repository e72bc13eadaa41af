//go:build linux

package faults

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
)

const (
	// poll is the time between two looks at the cluster, and sampleEvery between two at its resources.
	poll        = 200 * time.Millisecond
	sampleEvery = 3 * time.Second
	// logBytesMax bounds the excerpt of a node's log in the history.
	logBytesMax = 4000
)

// sleep waits, and meanwhile records the nodes' resources. An unexpected exit ends the run.
func (in *Injector) sleep(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(min(poll, time.Until(end))) {
		due := time.Since(in.sampled) > sampleEvery
		for n := range in.running {
			in.mustRun(n)
			if due {
				in.sample(n)
			}
		}
	}
}

func (in *Injector) sample(n *harness.Node) {
	in.sampled = time.Now()
	var size, pages int64
	memory, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", n.PID()))
	open, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.PID()))
	if _, err := fmt.Sscan(string(memory), &size, &pages); err == nil { // else it has just exited
		usage := history.Usage{At: in.recorder.Now(), Node: n.Name, Resident: pages * int64(os.Getpagesize()), Descriptors: len(open)}
		in.recorder.Record(history.Event{Usage: &usage})
	}
}

func (in *Injector) mustRun(n *harness.Node) {
	if in.running[n] && !n.Running() {
		in.exited(n, false)
		in.must(fmt.Errorf("%s exited with code %d", n.Name, n.ExitCode()))
	}
}

var crashLine = regexp.MustCompile(`(?m)^(panic|fatal error): `)

// exited records the end of a process, with the start of its panic or else the end of its log.
func (in *Injector) exited(n *harness.Node, expected bool) {
	in.forget(n)
	log := n.LogSinceStart()
	from := max(0, len(log)-logBytesMax)
	if at := crashLine.FindStringIndex(log); at != nil {
		from = at[0]
	}
	exit := history.Exit{At: in.recorder.Now(), Node: n.Name, Expected: expected, Log: log[from:min(len(log), from+logBytesMax)]}
	in.recorder.Record(history.Event{Exit: &exit})
}

// watchLog returns a function that reports whether a node has logged a pattern since now.
func watchLog(n *harness.Node, pattern string) func() bool {
	from := len(n.Log())
	wanted := regexp.MustCompile(pattern)
	return func() bool { return wanted.MatchString(n.Log()[from:]) }
}

// await repeats an attempt until it succeeds. If it never does, the cluster has failed to recover.
func (in *Injector) await(what string, attempt func() error) {
	start := in.recorder.Now()
	for err := attempt(); err != nil; err = attempt() {
		if now := in.recorder.Now(); now-start > in.plan.Timeout {
			in.recorder.Record(history.Event{Recovery: &history.Recovery{What: what, Start: start, End: now, Error: err.Error()}})
			in.must(fmt.Errorf("waited %v for %s: %w", in.plan.Timeout, what, err))
		}
		in.sleep(poll)
	}
}

// call sends a request to the HTTP API of a member that runs.
func (in *Injector) call(method, path string, body, into any) error {
	at := slices.IndexFunc(in.Cluster.Nodes, func(n *harness.Node) bool { return in.running[n] })
	return in.Cluster.Nodes[at].Call(method, "/api/v1"+path, body, into)
}

func streamPath(stream string) string { return "/streams/%2F/" + stream }

// settle waits until all nodes that run are ready, vote, and hold all that was committed before.
// It notes the leaders.
func (in *Injector) settle() {
	in.await("the members", in.membersReady)
	in.awaitReplicas(in.awaited)
}

func (in *Injector) awaitReplicas(streams []string) {
	for _, stream := range streams {
		var goal uint64
		in.await("the replicas of "+stream, func() error { return in.caughtUp(stream, &goal) })
	}
}

func (in *Injector) membersReady() error {
	for n := range in.running {
		var cluster admin.Cluster
		if err := cmp.Or(n.Call(http.MethodGet, "/readyz", nil, nil), n.Call(http.MethodGet, "/api/v1/cluster", nil, &cluster)); err != nil {
			return fmt.Errorf("%s: %w", n.Name, err)
		}
		in.metaLeader = in.Cluster.Named(cluster.Leader)
		if !in.running[in.metaLeader] {
			return fmt.Errorf("%s knows no leader of the metadata", n.Name)
		}
		for _, m := range cluster.Members {
			if in.running[in.Cluster.Named(m.Node)] && (m.State != "up" || !m.Voter || m.DiskAlarm) {
				return fmt.Errorf("%s reports %+v", n.Name, m)
			}
		}
	}
	return nil
}

// caughtUp checks that a stream's replicas have committed the LSN goal. The first leader that it
// sees sets the goal.
func (in *Injector) caughtUp(stream string, goal *uint64) error {
	var replicas []admin.Replica
	if err := in.call(http.MethodGet, streamPath(stream)+"/replicas", nil, &replicas); err != nil {
		return err
	}
	replicas = slices.DeleteFunc(replicas, func(r admin.Replica) bool { return !in.running[in.Cluster.Named(r.Node)] })
	at := slices.IndexFunc(replicas, func(r admin.Replica) bool { return r.State == "leads" && r.CommittedLSN != nil })
	if at < 0 {
		return fmt.Errorf("%s has no leader", stream)
	}
	if stream == in.stream {
		in.leader = in.Cluster.Named(replicas[at].Node)
	}
	*goal = cmp.Or(*goal, *replicas[at].CommittedLSN)
	for _, r := range replicas {
		switch {
		case !r.Voter || r.State != "leads" && r.State != "follows":
			return fmt.Errorf("the replica on %s is in the state %q %s", r.Node, r.State, r.Why)
		case r.CommittedLSN == nil || *r.CommittedLSN < *goal:
			return fmt.Errorf("the replica on %s has not committed chunk %d", r.Node, *goal)
		case r.Damaged != nil && *r.Damaged > 0:
			return fmt.Errorf("the replica on %s is damaged", r.Node)
		}
	}
	return nil
}
