//go:build cases

package disks

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// servedWithin is the longest that a publisher may wait while a majority of its replicas is healthy.
const servedWithin = 10 * time.Second

// loopDisk is an ext4 image of the test's own, which the test may freeze.
type loopDisk struct {
	t      *testing.T
	dir    string
	frozen bool
}

func newLoopDisk(t *testing.T) *loopDisk {
	t.Helper()
	d, image := &loopDisk{t: t, dir: t.TempDir()}, filepath.Join(t.TempDir(), "image")
	for _, args := range [][]string{
		{"mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", image, "512m"}, {"mount", "-o", "loop,noinit_itable", image, d.dir},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Skipf("a disk on a loop device takes root: %v: %s", err, out)
		}
	}
	t.Cleanup(func() { d.run("umount", "-l") })
	return d
}

func (d *loopDisk) run(program, flag string) {
	d.t.Helper()
	if out, err := exec.Command(program, flag, d.dir).CombinedOutput(); err != nil {
		d.t.Errorf("%s %s: %v: %s", program, flag, err, out)
	}
}

// freeze makes all writes hang, until thaw or the end of the test.
func (d *loopDisk) freeze() {
	d.t.Cleanup(d.thaw) // runs before the nodes are killed, which would wait for the disk
	d.run("fsfreeze", "--freeze")
	d.frozen = true
}

func (d *loopDisk) thaw() {
	if d.frozen {
		d.run("fsfreeze", "--unfreeze")
		d.frozen = false
	}
}

// sickDisks is a cluster on loop devices, with traffic on the stream s.
type sickDisks struct {
	*rig.Operators
	disks   map[*harness.Node]*loopDisk
	traffic *harness.Traffic
}

// TestCluster_sickDisks lets disks hang and fill under a node that leads both a stream and the
// metadata. Balancing is off, and the leader is pinned.
func TestCluster_sickDisks(t *testing.T) {
	harness.LongCase(t)
	disks := []*loopDisk{newLoopDisk(t), newLoopDisk(t), newLoopDisk(t)}
	var dirs []string
	for _, d := range disks {
		dirs = append(dirs, filepath.Join(d.dir, "data"))
	}
	cluster := harness.StartClusterIn(t, dirs, "MILLRACE_DISK__STALL_AFTER=2s", "--leaders-balance", "off", "--disk-free-min", fmt.Sprint(64*rig.MiB), "--disk-free-min-percent", "0")
	s := &sickDisks{Operators: &rig.Operators{T: t, Cluster: cluster, Next: map[string]int{}}, disks: map[*harness.Node]*loopDisk{}}
	for i, n := range cluster.Nodes {
		s.disks[n] = disks[i]
	}
	s.Create("s", 0, nil)
	ledger := harness.NewLedger()
	s.traffic = harness.StartTraffic(cluster.Addrs(), "s", ledger, 1, 1)
	harness.ReportAtEnd(t, s.traffic.Problems)

	s.oneFills()
	s.oneHangs()
	s.allHang()

	if err := s.traffic.Stop(); err != nil {
		t.Error(err)
	}
	rig.CheckStream(t, cluster.Leader("s"), "s", ledger, "after all faults")
}

// leadAll makes the stream's leader lead the metadata too, and pins it.
func (s *sickDisks) leadAll() (leader, other, third *harness.Node) {
	s.T.Helper()
	leader = s.Cluster.Leader("s")
	leader.Run(s.T, "replica", "transfer", "s", leader.Name).Want(0)
	leader.Run(s.T, "cluster", "transfer", leader.Name).Want(0)
	others := s.Cluster.Others(leader)
	return leader, others[0], others[1]
}

// served waits for new confirms, and fails if any publisher has waited too long.
func (s *sickDisks) served(fault string) {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(s.T.Context(), servedWithin)
	defer cancel()
	if err := s.traffic.AwaitConfirms(ctx); err != nil {
		s.T.Fatalf("%s: %v", fault, err)
	}
	confirmWait := s.traffic.LongestConfirmWait()
	s.T.Logf("FIGURE %s: publishers waited %d ms; limit %d ms", fault, confirmWait.Milliseconds(), servedWithin.Milliseconds())
	if confirmWait > servedWithin {
		s.T.Errorf("%s: publishers waited %v", fault, confirmWait)
	}
}

func (s *sickDisks) says(at *harness.Node, code int, text string, args ...string) {
	s.T.Helper()
	if got := at.Run(s.T, args...); got.Code != code || !strings.Contains(got.Out+got.Err, text) {
		s.T.Errorf("millrace %s at %s: exit %d, want %d and %q:\n%s%s", strings.Join(args, " "), at.Name, got.Code, code, text, got.Out, got.Err)
	}
}

func isReady(n *harness.Node) bool { return n.Call(http.MethodGet, "/readyz", nil, nil) == nil }

func (s *sickDisks) kinds(at *harness.Node) (kinds []string) {
	for _, p := range rig.GetJSON[admin.Status](s.T, at, "/api/v1/status").Problems {
		if p.Level != admin.LevelAdvice {
			kinds = append(kinds, p.Kind)
		}
	}
	return kinds
}

func (s *sickDisks) oneFills() {
	sick, other, _ := s.leadAll()
	disk := &rig.LowDisk{NumberedNode: &rig.NumberedNode{T: s.T, Node: sick}, Disk: s.disks[sick].dir}
	disk.Leave(40 * rig.MiB)
	rig.Eventually(s.T, "the alarm is on", func() bool { return level(disk) == "alarm" })
	s.served("a full disk under the leader")
	rig.Eventually(s.T, "the stream and the metadata have left the full disk", func() bool {
		return s.Cluster.Leader("s") != sick && s.Cluster.MetaLeader() != sick
	})
	s.says(other, 8, sick.Name+": disk alarm", "status")
	rig.Eventually(s.T, "the full node forwards publishers", func() bool { return !refused(s.Operators, sick) })
	harness.Must(disk.T, os.Remove(filepath.Join(disk.Disk, "ballast")))
	rig.Eventually(s.T, "the alarm is over", func() bool { return len(s.kinds(other)) == 0 })
}

func (s *sickDisks) oneHangs() {
	sick, other, third := s.leadAll()
	conn := rig.Dial(s.T, sick)
	defer conn.Abort()
	s.traffic.Cut(time.Now())
	s.disks[sick].freeze()
	s.served("a hung disk under both leaders")
	select {
	case <-conn.Done():
	case <-time.After(servedWithin):
		s.T.Error("the node keeps its clients")
	}
	other.Run(s.T, "stream", "create", "meanwhile").Want(0)

	const cause = "its disk has stalled"
	for _, n := range []*harness.Node{sick, other} {
		s.says(n, 8, sick.Name+": "+cause, "status")
		if v, err := n.Metric("/metrics", `millrace_problems{kind="disk_stalled"}`); v != 1 {
			s.T.Errorf("the metric of %s is %v: %v", n.Name, v, err)
		}
	}
	s.says(other, 1, cause, "check", "stream", "s")
	s.says(other, 2, sick.Name+": "+cause, "check", "quorum", third.Name)
	s.says(sick, 2, "stalled", "check", "disk")
	if isReady(sick) || !isReady(other) || !strings.Contains(sick.Log(), "the disk has stalled") {
		s.T.Errorf("ready: %v and %v, or the log is silent", isReady(sick), isReady(other))
	}

	s.disks[sick].thaw()
	rig.Eventually(s.T, "the node is back", func() bool { return isReady(sick) && len(s.kinds(other)) == 0 })
	s.traffic.Healed()
}

func (s *sickDisks) allHang() {
	// A follower that is frozen before it has caught up is rightly reported as behind.
	if err := s.Cluster.AwaitFollowed("s"); err != nil {
		s.T.Fatal(err)
	}
	leader := s.Cluster.Leader("s")
	var conns []*client.Conn
	for _, n := range s.Cluster.Nodes {
		conn := rig.Dial(s.T, n)
		defer conn.Abort()
		conns = append(conns, conn)
	}
	for _, d := range s.disks {
		d.freeze()
	}
	for _, n := range s.Cluster.Nodes { // the followers are idle now, so only their probes can tell
		rig.Retry(s.T, rig.UsableWithin, func() error {
			if kinds := s.kinds(n); !slices.Equal(kinds, []string{"disk_stalled", "disk_stalled", "disk_stalled"}) {
				return fmt.Errorf("%s reports %v, want three stalled disks", n.Name, kinds)
			}
			return nil
		})
		if !isReady(n) {
			s.T.Errorf("%s is not ready, although no other node could serve", n.Name)
		}
	}
	for _, d := range s.disks {
		d.thaw()
	}
	s.served("three hung disks")
	for i, conn := range conns {
		if err := conn.Err(); err != nil {
			s.T.Errorf("node %d has sent a client away: %v", i+1, err)
		}
	}
	if now := s.Cluster.Leader("s"); now != leader {
		s.T.Errorf("the leader has moved from %s to %s", leader.Name, now.Name)
	}
}
