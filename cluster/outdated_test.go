package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/replication/protocol"
)

// withStream starts a cluster that has a stream "s" on three nodes.
func withStream(t *testing.T, names ...protocol.NodeID) []*site {
	sites := newTestbed(t).gather(names...)
	voting(t, sites, len(names), 0)
	create(t, sites[0].Cluster, "s")
	time.Sleep(time.Second) // until all nodes have saved the members
	return sites
}

// snapshot copies the data directory as a power loss would leave it.
func (s *site) snapshot() string {
	t := s.testbed.t
	until(t, "the nodes are idle", func() bool { return true })
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(s.dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// launch starts stopped nodes at their old addresses. The result waits until they have entered.
func launch(t *testing.T, sites ...*site) (await func()) {
	var work sync.WaitGroup
	errs := make([]error, len(sites))
	for i, s := range sites {
		port := s.testbed.listen(s.addr)
		work.Go(func() { errs[i] = s.open(within(t), port, Joins{}) })
	}
	return func() {
		t.Helper()
		work.Wait()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
}

// nonVotingOf returns the nodes whose replicas of "s" are non-voting.
func nonVotingOf(t *testing.T, asked *site) (nodes string) {
	if err := asked.Current(within(t)); err != nil {
		t.Fatal(err)
	}
	stream, _ := asked.View().Stream("/", "s")
	for _, r := range stream.Replicas {
		if r.NonVoting {
			nodes += string(r.Node)
		}
	}
	return nodes
}

// outdate lets n1 and n3 create the stream "late" while n2 is stopped. It stops them too, and puts
// back a snapshot of n3 from before.
func outdate(t *testing.T) (n1, n2, n3 *site) {
	sites := withStream(t, "n1", "n2", "n3")
	n1 = sites[0]
	n2 = sites[1]
	n3 = sites[2]
	old := n3.snapshot()
	create(t, n1.Cluster, "more")
	time.Sleep(6 * time.Second) // a generation
	n2.stop()
	time.Sleep(6 * time.Second)
	create(t, n1.Cluster, "late")
	n1.stop()
	n3.stop()
	n3.dir = old
	return n1, n2, n3
}

func TestOutdated_waitsForTheNodeWithNewerData(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		n1, n2, n3 := outdate(t)
		await := launch(t, n2, n3)
		time.Sleep(12 * time.Second)
		if !n3.lines.has("missing: n1") {
			t.Error("n3 does not wait for n1")
		}
		launch(t, n1)()
		await()
		if _, kept := n3.View().Stream("/", "late"); !kept || nonVotingOf(t, n3) != "n3" {
			t.Errorf("the newest stream is kept: %v; the non-voting replicas are on %q", kept, nonVotingOf(t, n3))
		}
	})
}

func TestOutdated_operatorGivesUpTheMissingNode(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		_, n2, n3 := outdate(t)
		await := launch(t, n2, n3)
		accept := filepath.Join(n3.dir, membership.AcceptFile)
		until(t, "the log names the file", func() bool { return n3.lines.has(accept) })
		if err := os.WriteFile(accept, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		await()
		if _, err := os.Stat(accept); err == nil || nonVotingOf(t, n3) != "n3" {
			t.Errorf("the file: %v; the non-voting replicas are on %q", err, nonVotingOf(t, n3))
		}
	})
}

// Only n1 knows that n3 has gone back, and it returns after n3 has started.
func TestOutdated_lateWitness(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := withStream(t, "n1", "n2", "n3")
		n1, n2, n3 := sites[0], sites[1], sites[2]
		n2.stop()
		time.Sleep(3 * time.Second) // the metadata stays as it is from here on
		old := n3.snapshot()
		time.Sleep(time.Second)
		n3.local.EndGeneration() // stop closes the links first
		n3.stop()
		n1.stop()
		n3.dir = old
		time.Sleep(time.Second)
		launch(t, n2, n3)()
		launch(t, n1)()
		until(t, "n3 is non-voting", func() bool { return nonVotingOf(t, n2) == "n3" })
		if !n3.lines.has("confirmed messages may be lost") {
			t.Error("n3 does not say what may have happened")
		}
	})
}

func TestOutdated_notAfterAPowerLoss(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := withStream(t, "n1", "n2", "n3")
		create(t, sites[0].Cluster, "more")
		time.Sleep(6 * time.Second)
		back := sites[2]
		left := back.snapshot()
		back.stop()
		back.dir = left
		launch(t, back)()
		time.Sleep(6 * time.Second)
		if nonVoting := nonVotingOf(t, back); nonVoting != "" || back.lines.has("old copy") {
			t.Errorf("the node is taken for outdated; the non-voting replicas are on %q", nonVoting)
		}
	})
}

// Each snapshot knows that the earlier ones are outdated. The newest metadata wins, and the stream keeps a majority.
func TestOutdated_snapshotsOfAllNodes(t *testing.T) {
	t.Parallel()
	for _, names := range [][]protocol.NodeID{{"n1", "n2"}, {"n3", "n2", "n1"}, {"n1", "n2", "n3", "n4", "n5"}} {
		inVirtualTime(t, func(t *testing.T) {
			sites := withStream(t, names...)
			var snapshots []string
			for _, s := range sites {
				create(t, s.Cluster, "before-"+string(s.name))
				time.Sleep(6 * time.Second)
				snapshots = append(snapshots, s.snapshot())
			}
			for i, s := range sites {
				s.stop()
				s.dir = snapshots[i]
			}
			launch(t, sites...)()
			if nonVoting := nonVotingOf(t, sites[0]); len(nonVoting) > len("n1") || len(names) == 2 && nonVoting != "" {
				t.Errorf("%v: the non-voting replicas are on %q", names, nonVoting)
			}
			if _, kept := sites[0].View().Stream("/", "before-"+string(names[len(names)-1])); !kept {
				t.Errorf("%v: the newest stream is lost", names)
			}
		})
	}
}
