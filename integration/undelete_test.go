package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

func deletedOn(t *testing.T, n *harness.Node) []admin.DeletedStream {
	t.Helper()
	list := getJSON[admin.DeletedList](t, n, admin.DeletedPath)
	return list.Streams
}

// fillAndDelete confirms the messages 1 to count, stores an offset, and deletes the stream
// before that offset is written.
func fillAndDelete(t *testing.T, n *harness.Node, stream string, count uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), usableWithin)
	defer cancel()
	conn := dialNode(t, n)
	defer conn.Abort()
	pub, err := conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: stream, Reference: "writer"})
	for id := uint64(1); id <= count && err == nil; id++ {
		err = pub.Send(id, fmt.Appendf(nil, "%1000d", id))
	}
	if err == nil {
		err = errors.Join(pub.Drain(ctx), conn.StoreOffset("reader", stream, 42))
	}
	if err == nil {
		_, err = conn.QueryOffset(ctx, "reader", stream)
	}
	if err := errors.Join(err, conn.Delete(ctx, stream)); err != nil {
		t.Fatal(err)
	}
}

// wantFilled checks all that fillAndDelete has written.
func wantFilled(t *testing.T, n *harness.Node, stream string, count uint64) {
	t.Helper()
	conn := dialNode(t, n)
	defer conn.Abort()
	if sequence, err := conn.QuerySequence(t.Context(), "writer", stream); err != nil || sequence != count {
		t.Errorf("the sequence is %d (%v), want %d", sequence, err, count)
	}
	if offset, err := conn.QueryOffset(t.Context(), "reader", stream); err != nil || offset != 42 {
		t.Errorf("the stored offset is %d (%v), want 42", offset, err)
	}
	got := strings.Fields(harness.Run(t, "consume", stream, "--offset", "first", "--count", fmt.Sprint(count), "-f", "--stream", n.Stream))
	for i := range int(count) {
		if i >= len(got) || got[i] != fmt.Sprint(i+1) {
			t.Fatalf("message %d is wrong or missing among %d", i+1, len(got))
		}
	}
}

func refusesUndelete(t *testing.T, n *harness.Node, stream, why string) {
	t.Helper()
	c := harness.StartCommand(t, nil, "stream", "undelete", stream, "--addr", n.HTTP)
	if code := c.Wait(usableWithin); code == 0 || !strings.Contains(c.Err(), why) {
		t.Fatalf("undelete: exit %d, want a refusal with %q: %s", code, why, c.Err())
	}
}

// awaitClosed waits for the checkpoints that logs write when they close.
func awaitClosed(t *testing.T, n *harness.Node) {
	t.Helper()
	eventually(t, n.Name+" has closed its replicas", func() bool {
		found, _ := filepath.Glob(filepath.Join(n.DataDir, "streams", "*", "CHECKPOINT"))
		return len(found) == foldersIn(t, n, "streams")
	})
}

// One node misses the messages and the deletion. The leader then dies, and the third node is
// restarted. That node alone must have everything.
func TestSafety_undeleteWithoutTheOldLeader(t *testing.T) {
	harness.Case(t)
	t.Parallel()
	c := harness.StartCluster(t, 3, "MILLRACE_TRACKING__INTERVAL_MIN=5s")
	harness.Run(t, "stream", "create", "s", "--addr", c.Nodes[0].HTTP)
	leader := c.Leader("s")
	if err := c.AwaitLevel("s"); err != nil {
		t.Fatal(err)
	}
	lagging, follower := c.Others(leader)[0], c.Others(leader)[1]
	lagging.Kill()
	fillAndDelete(t, leader, "s", 500)
	awaitClosed(t, leader)
	leader.Kill()
	follower.Kill()
	c.Restart(lagging, follower)
	harness.Run(t, "stream", "undelete", "s", "--as", "back", "--addr", lagging.HTTP)
	wantFilled(t, lagging, "back", 500)

	c.Restart(leader)
	for _, n := range c.Nodes { // the followers still run when these undeletes arrive
		harness.Run(t, "stream", "delete", "back", "--yes", "--addr", n.HTTP)
		harness.Run(t, "stream", "undelete", "back", "--addr", n.HTTP)
		wantFilled(t, n, "back", 500)
	}
	harness.Run(t, "stream", "delete", "back", "--yes", "--addr", leader.HTTP)
	lagging.Kill()
	harness.Run(t, "stream", "purge", "back", "--yes", "--addr", leader.HTTP)
	c.Restart(lagging)
	for _, n := range c.Nodes {
		eventually(t, n.Name+" has removed the files", func() bool { return foldersIn(t, n, "streams")+foldersIn(t, n, "quarantine") == 0 })
	}
}

// An empty replica and a lagging one are a majority of nodes, but must not elect a leader.
func TestSafety_undeleteAfterCopiesWereGivenUp(t *testing.T) {
	harness.Case(t)
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader, short, lagging := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, name := range []string{"s", "doomed"} {
		harness.Run(t, "stream", "create", name, "--addr", leader.HTTP)
		harness.Run(t, "replica", "transfer", name, leader.Name, "--addr", leader.HTTP)
		if err := c.AwaitLevel(name); err != nil {
			t.Fatal(err)
		}
	}
	lagging.Kill()
	fillAndDelete(t, leader, "s", 500)
	fillAndDelete(t, leader, "doomed", 500)
	awaitClosed(t, leader)
	leader.Kill()
	short.Kill()
	short.AddArgs("--disk-free-min", "900TB")
	c.Restart(short, lagging)
	eventually(t, "the short disk has given its copies up", func() bool { return foldersIn(t, short, "streams") == 0 })
	refusesUndelete(t, lagging, "s", "has 1 without n1")

	folders, _ := filepath.Glob(filepath.Join(leader.DataDir, "streams", "*-"+deletedOn(t, lagging)[1].ID))
	if len(folders) != 1 || os.RemoveAll(folders[0]) != nil {
		t.Fatalf("can't remove %v", folders)
	}
	short.Kill()
	short.AddArgs("--disk-free-min", "1MB")
	c.Restart(leader, short)
	refusesUndelete(t, leader, "doomed", "no such deleted stream is kept")
	harness.Run(t, "stream", "undelete", "s", "--addr", leader.HTTP)
	for _, n := range c.Nodes {
		wantFilled(t, n, "s", 500)
	}
	eventually(t, "the useless last copy is removed", func() bool { return foldersIn(t, lagging, "streams") == 1 })
}

func TestUndelete_oldestGivesWayBeforeAnAlarm(t *testing.T) {
	t.Parallel()
	d := newLowDisk(t)
	for _, name := range []string{"older", "newer"} {
		d.create(name)
		fillAndDelete(t, d.node, name, 8000)
	}
	d.leave(alarmBelow - 2*mib)
	eventually(t, "one stream is purged", func() bool { return len(deletedOn(t, d.node)) == 1 })
	if log := d.node.Log(); strings.Contains(log, "disk alarm") || strings.Contains(log, "getting low") {
		t.Error("the disk counted as low")
	}
	refusesUndelete(t, d.node, "older", "space is needed")
	harness.Run(t, "stream", "undelete", "newer", "--addr", d.node.HTTP)
	wantFilled(t, d.node, "newer", 8000)
}

func TestUndelete_givesWayWithoutDiskLimits(t *testing.T) {
	t.Parallel()
	d := newLowDisk(t, "--disk-free-min", "0")
	d.create("s")
	fillAndDelete(t, d.node, "s", 8000)
	awaitClosed(t, d.node)
	d.leave(0)
	eventually(t, "the stream is purged", func() bool { return len(deletedOn(t, d.node)) == 0 })
}

// The only clock jumps by a year, while the node is down and again while it runs.
func TestSafety_undeleteWindowIgnoresClocks(t *testing.T) {
	harness.Case(t)
	t.Parallel()
	const year = 365 * 24 * time.Hour
	n := harness.StartWithClock(t, 0)
	for _, name := range []string{"day", "second"} {
		harness.Run(t, "stream", "create", name, "--addr", n.HTTP)
	}
	fillAndDelete(t, n, "day", 50)
	n.Stop()
	n.SetClock(year)
	n.AddArgs("MILLRACE_UNDELETE__WINDOW=1s")
	n.Restart()
	fillAndDelete(t, n, "second", 50)
	n.SetClock(2 * year)
	eventually(t, "the short window has ended", func() bool { return foldersIn(t, n, "streams") == 1 })
	refusesUndelete(t, n, "second", "time is over")
	harness.Run(t, "stream", "undelete", "day", "--addr", n.HTTP)
	wantFilled(t, n, "day", 50)
}

func TestUndelete_rightsAndBadRequests(t *testing.T) {
	t.Parallel()
	w := startTenants(t)
	for _, path := range []string{"/api/queues/shop/shop-orders", "/api/vhosts/vault"} {
		if status, text, err := w.node.Manage("DELETE", path); err != nil || status != 204 {
			t.Fatalf("%s: %d %s (%v)", path, status, text, err)
		}
	}
	// bob gets a new virtual host with the name of the deleted one.
	w.do("POST", "/api/v1/vhosts", map[string]any{"name": "vault"})
	w.do("PUT", "/api/v1/permissions/vault/bob", map[string]any{"read": ".*"})
	if _, text := w.ask("bob", "GET", w.node.HTTP+admin.DeletedPath); !strings.Contains(text, "shop-orders") || strings.Contains(text, "vault") {
		t.Errorf("bob sees %s", text)
	}
	if _, text := w.ask("eve-vault", "GET", w.node.HTTP+admin.DeletedPath+"?vhost=shop"); strings.Contains(text, "shop-orders") {
		t.Errorf("eve sees %s", text)
	}
	w.do("POST", "/api/v1/streams", map[string]any{"vhost": "shop", "name": "shop-orders"})
	if status, text, _ := w.node.Ask("DELETE", "/api/v1/streams/shop/shop-orders?now=maybe"); status != 400 {
		t.Errorf("now=maybe: %d %s", status, text)
	}
	w.do("DELETE", "/api/v1/streams/shop/shop-orders", nil)
	kept := deletedOn(t, w.node)
	for _, action := range []string{"/undelete", "/purge"} {
		if status, text := w.ask("bob", "POST", w.node.HTTP+admin.DeletedPath+action); status != 403 {
			t.Errorf("%s by bob: %d %s", action, status, text)
		}
		for body, want := range map[any]int{
			"text":                 400,
			admin.DeletedRequest{}: 404,
			admin.DeletedRequest{VHost: "shop", Name: "shop-orders"}:                                 409,
			admin.DeletedRequest{VHost: "shop", Name: "shop-orders", Super: true}:                    404,
			admin.DeletedRequest{VHost: "shop", Name: "shop-orders", ID: kept[1].ID}:                 404,
			admin.DeletedRequest{VHost: "vault", Name: "vault-orders", As: strings.Repeat("x", 256)}: 400,
		} {
			if status, text, _ := w.node.Send("POST", admin.DeletedPath+action, body); status != want {
				t.Errorf("%s %+v: %d %s, want %d", action, body, status, text, want)
			}
		}
	}
	harness.Run(t, "stream", "undelete", "shop-orders", "--vhost", "shop", "--id", kept[0].ID, "--addr", w.node.HTTP)
	if left := deletedOn(t, w.node); len(left) != 2 || left[1].ID != kept[2].ID {
		t.Errorf("left are %+v", left)
	}
}
