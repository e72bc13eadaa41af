//go:build cases

package disks

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const exitDegraded = 8

// A sole replica can't be repaired. Its remedy deletes the offsets that it names, and no others.
func TestDamageRemedy_soleReplica(t *testing.T) {
	t.Parallel()
	for name, chunks := range map[string]int{"in an old unit": 30, "in the newest unit": 4} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newDamagedStream(t, harness.Start(t), "s")
			s.publish(chunks, 1000)
			s.stop()
			s.rot(chunks / 30)
			s.node.Restart()
			if _, _, err := s.read(rig.FromFirst); err == nil {
				t.Fatal("I26: a consumer reads past the damage")
			}
			var problem *rig.Remedy
			var named []string
			rig.Eventually(t, "the remedy names a trim", func() bool {
				problem = rig.AwaitProblem(t, s.node, "stream_damaged")
				named = regexp.MustCompile(`millrace (stream trim s --before \d+), which deletes the offsets 0 to (\d+)`).FindStringSubmatch(problem.Remedy)
				return named != nil
			})
			rig.WantCommand(t, s.node, "status", exitDegraded, "s at offset")
			rig.WantCommand(t, s.node, "check cluster", 2, "s at offset")
			s.publish(1, 1000)

			problem.Run(named[1]+" --yes", "")
			problem.Ends()
			last, err := strconv.Atoi(named[2])
			harness.Must(t, err)
			var lost []uint64
			for offset := range last + 1 {
				lost = append(lost, uint64(offset+1))
			}
			s.wantAll(lost...)
		})
	}
}

// The only good copy is on a node that is down. Nothing advises its removal, or allows it.
func TestDamageRemedy_goodCopyIsDown(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	s, n3 := newCopiedStream(t, c, "s"), c.Nodes[2]
	for _, n := range c.Nodes {
		n.Kill() // a running node has the chunks in its cache too
		s.on(n).checkpoint()
	}
	s.rot(1)
	s.on(c.Nodes[1]).rot(1)
	c.Restart(c.Nodes[:2]...)
	c.Leader("s")
	var problem *rig.Remedy
	rig.Eventually(t, "both copies are known to be damaged", func() bool {
		rig.WantCommand(t, s.node, "segment verify s", exitDegraded, "")
		problem = rig.AwaitProblem(t, s.node, "stream_damaged")
		return strings.Contains(problem.Text, "n1 and n2")
	})
	if down := rig.AwaitProblem(t, s.node, "node_down"); strings.Contains(down.Remedy, "cluster remove") {
		t.Errorf("status advises: %s", down.Remedy)
	}
	rig.WantCommand(t, s.node, "cluster remove n3 --yes", exitUnsafe, "n1 (damaged), n2 (damaged)")

	c.Restart(n3)
	harness.Must(t, c.AwaitLevel("s"))
	problem.Names("replica repair s")
	insist(t, s.node, "replica repair s") // it may meet the node's own attempt
	problem.Ends()
	s.wantAll()
	s.on(c.Nodes[1]).wantAll()
}

// A repair that fails is a problem. Here it fails while a file takes the place of the quarantine.
// The removal of a dead node is then advised again, and loses nothing.
func TestDamageRemedy_repairAndRemove(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	s := newCopiedStream(t, c, "s")
	obstacle := filepath.Join(s.node.DataDir, "quarantine")
	harness.Must(t, os.RemoveAll(obstacle))
	harness.Must(t, os.WriteFile(obstacle, nil, 0o600))
	s.rot(1)
	rig.WantCommand(t, s.node, "segment verify s", exitDegraded, "")
	problem := rig.AwaitProblem(t, s.node, "replica_damaged")
	harness.Must(t, os.Remove(obstacle))
	problem.Names("replica repair s")
	insist(t, s.node, "replica repair s") // it may meet the node's own attempt
	problem.Ends()

	c.Nodes[2].Kill()
	down := rig.AwaitProblem(t, s.node, "node_down")
	down.Run("cluster remove n3 --yes --wait", "n3 is removed")
	down.Ends()
	s.wantAll()
	s.on(c.Nodes[1]).wantAll()
}

// Only a closed segment can be repaired, and only the leader closes segments. The stream gets no further message.
func TestDamage_openSegmentOfAFollower(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	s := newCopiedStream(t, c, "s").on(c.Nodes[1])
	s.rot(len(s.files(".seg")) - 1)
	rig.WantCommand(t, s.node, "segment verify s", exitDegraded, "")
	insist(t, s.node, "segment verify s")
	insist(t, s.node, "status")
	s.wantAll()
}
