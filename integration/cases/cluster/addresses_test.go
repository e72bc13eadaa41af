//go:build cases

package cluster

import (
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The join list spells each node's address differently than the node does, so every node also calls itself.
func TestAddresses_twoSpellings(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3)
	c.JoinByIP()
	c.Restart(c.Nodes...)
	rig.WantEachServes(t, c.Nodes, "founded")

	for _, n := range c.Nodes {
		n.Stop()
	}
	c.Restart(c.Nodes...)
	rig.WantEachServes(t, c.Nodes, "whole-restart")

	for _, n := range c.Nodes {
		n.Stop()
		c.Restart(n)
	}
	rig.WantEachServes(t, c.Nodes, "rolling-restart")
}

// A cluster whose nodes know each other by name restarts while each lookup takes 5 s.
func TestAddresses_silentNameServer(t *testing.T) {
	first, err := strconv.Atoi(os.Getenv("FIRST_NAME_SERVER"))
	if err != nil {
		t.Skip("the step name-servers of make long runs it")
	}
	c := harness.NewCluster(t, 3)
	var join []string
	for _, n := range c.Nodes {
		join = append(join, strings.Replace(n.Peers, "localhost", n.Name+".millrace.test", 1))
	}
	for i, n := range c.Nodes {
		n.DropFlag("--join")
		n.AddArgs("--join", strings.Join(join, ","), "--node-advertised", join[i], "--gossip-addr", strings.TrimPrefix(n.Gossip, "localhost"))
	}
	rig.Eventually(t, "a name server answers", func() bool {
		_, err := net.LookupHost("n1.millrace.test")
		return err == nil
	})
	c.Restart(c.Nodes...)
	rig.WantEachServes(t, c.Nodes, "founded")
	for _, n := range c.Nodes {
		n.Stop()
	}

	harness.Must(t, syscall.Kill(first, syscall.SIGSTOP))
	began := time.Now()
	c.Restart(c.Nodes...)
	rig.WantEachServes(t, c.Nodes, "restarted")
	took := time.Since(began)
	t.Logf("FIGURE whole restart with a silent first name server: %.1f s", took.Seconds())
	if took > time.Minute {
		t.Errorf("the restart took %v", took)
	}
	for _, n := range c.Nodes {
		if !strings.Contains(n.LogSinceStart(), "name lookups are slow") {
			t.Errorf("the log of %s does not name the cause", n.Name)
		}
	}
}
