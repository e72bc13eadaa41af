package whole

import (
	"context"
	"net/http"
	"slices"
	"time"
)

// This file checks M2: a connected majority of both voters and members gets a quorum without a person, if
// each has current data and knows the latest membership.

const quorumTimeout = 30 * time.Second

// membership is one node's view of who belongs to the cluster.
type membership struct {
	members, voters []int
	disks           []string // of the members
	applied         uint64   // the position of that view in raft's log
}

func (a membership) equals(b membership) bool {
	return slices.Equal(a.members, b.members) && slices.Equal(a.voters, b.voters) && slices.Equal(a.disks, b.disks)
}

// noteMemberships asks each ready node for its own view, without any traffic.
func (w *world) noteMemberships() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for _, m := range w.where(func(m *machine) bool { return m.node() != nil }) {
		c := m.node().AdminParts().Cluster
		m.membership = membership{applied: c.RaftStatus().Applied}
		for _, member := range c.Members().Overview(ended).Members {
			number := nodeNumber(string(member.ID))
			m.membership.members = append(m.membership.members, number)
			m.membership.disks = append(m.membership.disks, member.Disk)
			if member.Voter {
				m.membership.voters = append(m.membership.voters, number)
			}
		}
	}
}

// connectedMajority returns the nodes that M2 obliges to form a quorum, or none.
func (w *world) connectedMajority() []*machine {
	w.noteMemberships()
	var latest membership
	for _, m := range w.machines {
		if m.membership.applied > latest.applied {
			latest = m.membership
		}
	}
	current := w.where(func(m *machine) bool {
		return m.runs() && m.process.signaled.Err() == nil && m.membership.equals(latest) && slices.Contains(latest.members, m.number)
	})
	for _, m := range current {
		side := slices.DeleteFunc(slices.Clone(current), func(other *machine) bool { return !w.network.connected(m.number, other.number) })
		if isMajority(side, latest.members) && isMajority(side, latest.voters) {
			return side
		}
	}
	return nil
}

func isMajority(machines []*machine, of []int) bool {
	here := slices.DeleteFunc(numbersOf(machines), func(number int) bool { return !slices.Contains(of, number) })
	return 2*len(here) > len(of)
}

// checkQuorum has the majority create a virtual host. The conditions must hold throughout, because
// the membership may be changing.
func (w *world) checkQuorum() {
	w.recordCalls()
	why := w.eventually(quorumTimeout, func() string {
		majority := w.connectedMajority()
		if len(majority) == 0 || !w.protected() || w.isSplit() {
			return ""
		}
		for _, m := range majority {
			if m.node() != nil && w.await(w.defineVHost(m)) == http.StatusCreated {
				w.result.Quorums++
				return ""
			}
		}
		return nodeNames(numbersOf(majority), ", ")
	})
	if why != "" {
		w.fail("M2: %s are a connected majority, and form no quorum", why)
	}
}
