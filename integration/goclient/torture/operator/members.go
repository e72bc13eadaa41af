package operator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/history"
)

// members is the operator's work on the nodes.
type members struct {
	*shell
	random *rand.Rand

	mu      sync.Mutex // guards all below
	allowed bool
	leaving string // set before the command begins, and cleared if it is refused
}

func (m *members) allow() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.allowed = true
	m.leaving = ""
}

func (m *members) forbid() (leaving string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.allowed = false
	return m.leaving
}

// changing reports whether a node may be removed now.
func (m *members) changing() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.allowed
}

// choose replaces the leaving node, and reports whether that is allowed.
func (m *members) choose(before, now string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.allowed || m.leaving != before {
		return false
	}
	m.leaving = now
	return true
}

// act drains a node and gives that up, or removes a node. It may be the one that has just joined.
func (m *members) act() {
	if !m.changing() {
		return
	}
	at := m.nodes.any(m.random)
	target := m.nodes.any(m.random).name
	switch {
	case m.random.IntN(4) == 0:
		if m.do(at, "node", "drain", target) != history.Fail {
			m.do(at, "node", "undrain", target)
		}
	case m.choose("", target):
		if m.do(at, "cluster", "remove", target, "--yes") == history.Fail {
			m.choose(target, "")
		}
	}
}

// do runs and records a command whose third word is a node. It does nothing if at can't be asked.
func (m *members) do(at node, words ...string) history.Result {
	before, err := at.stateOf(words[2])
	if err != nil {
		return history.Fail
	}
	c := m.begin(at, "", words...)
	defer c.record()
	if c.run() {
		after, err := at.stateOf(words[2])
		c.Changed = err == nil && after != before
	}
	return c.Result
}

// stateOf describes what commands change about a member.
func (n node) stateOf(member string) (string, error) {
	var cluster admin.Cluster
	err := n.get("/cluster", &cluster)
	at := slices.IndexFunc(cluster.Members, func(m admin.Member) bool { return m.Node == member })
	if at < 0 {
		return "no member", err
	}
	return fmt.Sprint(cluster.Members[at].Draining, cluster.Members[at].Leaving), err
}
