package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/raftstore"
)

// TestComeBack_oldDirectory puts a node's first data directory back after the node has
// run with a second one. Its replicas become non-voting, and its raft store begins anew,
// also if the node is killed in between.
func TestComeBack_oldDirectory(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		create(t, sites[0].Cluster, "s")
		back := others(sites, leaderOf(t, sites))[0]
		rest := others(sites, back)
		joins := Joins{Addresses: []string{rest[0].addr, rest[1].addr}}
		back.stop()
		first := t.TempDir()
		if err := os.CopyFS(first, os.DirFS(back.dir)); err != nil {
			t.Fatal(err)
		}
		back.wipe()
		back.start(joins)
		voting(t, sites, 3, 0)
		second := back.identity.Get()
		before, _ := rest[0].View().Stream("/", "s")

		twin := &site{testbed: back.testbed, name: back.name, dir: first, disk: newDisk(), lines: &lines{}, log: back.log}
		if err := twin.open(within(t), twin.bind(), joins); !errors.Is(err, ErrTwin) {
			t.Fatalf("the first directory while the second is in use: %v", err)
		}
		create(t, back.Cluster, "undisturbed")
		back.stop()

		back.dir = first
		old, err := identity.Load(first)
		if err != nil {
			t.Fatal(err)
		}
		old.StartOver()
		killed := t.TempDir()
		if err := errors.Join(os.CopyFS(killed, os.DirFS(first)), old.Write(killed)); err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{first, killed} {
			back.dir = dir
			back.start(joins)
			voting(t, sites, 3, 0)
			after, _ := rest[0].View().Stream("/", "s")
			was, _ := before.Replica(back.name)
			is, ok := after.Replica(back.name)
			if !ok || !is.NonVoting || is.Registration <= was.Registration {
				t.Errorf("the replica was %+v, is %+v", was, is)
			}
			if n, _ := rest[0].View().Node(back.name); n.Disk == second.Disk || n.Disk != back.identity.Get().Disk || back.identity.Get().Stale {
				t.Errorf("the catalog has disk %s; the node is %+v", n.Disk, back.identity.Get())
			}
			before = after
			back.stop()
		}
		if _, err := os.Stat(filepath.Join(killed, raftstore.Folder)); err != nil {
			t.Error(err)
		}
	})
}

// TestComeBack_oneNodeIsBehind: one node still knows this one by a data directory that it
// had before. While the third node is down nobody can tell that from a directory that was
// exchanged, so the metadata stays until that one has answered.
func TestComeBack_oneNodeIsBehind(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		back := others(sites, leaderOf(t, sites))[0]
		behind, third := others(sites, back)[0], others(sites, back)[1]
		back.stop()
		third.stop()
		id, err := identity.Load(back.dir)
		if err != nil {
			t.Fatal(err)
		}
		id.Since = 0 // release 0.1 did not write it
		if err := id.Write(back.dir); err != nil {
			t.Fatal(err)
		}
		behind.addresses.Drop(back.name)
		behind.addresses.Put(back.name, identity.Peer{Address: back.addr, Disk: identity.NewID(), Version: 1})

		joins := Joins{Addresses: []string{behind.addr}}
		started := make(chan error, 1)
		port := back.bind()
		go func() { started <- back.open(within(t), port, joins) }()
		until(t, "it has asked the node that is behind", func() bool {
			return slices.Contains(oneShotRPC(t, behind.Cluster, "x", question{Ask: "hello", Me: introduction{Node: "x"}}).Others, back.addr)
		})
		third.start(joins)
		if err := <-started; err != nil {
			t.Fatal(err)
		}
		if now := back.identity.Get(); now.Disk != id.Disk {
			t.Errorf("the node has given up its metadata: %+v", now)
		}
	})
}
