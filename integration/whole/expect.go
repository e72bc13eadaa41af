package whole

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const expectTimeout = time.Minute

// expect waits until a condition holds for each node of the step:
//
//	expect ready NODES               they serve clients
//	expect waiting NODES "TEXT"      their start waits for that reason
//	expect exit NODES "TEXT"         they have ended by themselves with that error
//	expect problem NODES KIND "TEXT" their status has that problem or advice; the text is optional
//	expect members NODES             these are all members, as the first one sees it
//	expect voters NODES              these are all of raft's voters, as the first one sees it
//	expect staying NODES             at least one of them is a member that is not leaving
//	expect gone NODES                they are no members, as the first staying node sees it
//	expect unknown NODES             no other ready node counts them as members
//	expect kafka NODES open|closed   their Kafka ports take connections, or refuse them
//	expect clusters NUMBER           the ready nodes form so many clusters
func (w *world) expect(s step) {
	why := w.eventually(expectTimeout, func() string {
		w.noteMemberships()
		if s.words[0] == "clusters" {
			return unless(len(w.readyClusters()) == w.number(s.words[1]), fmt.Sprint(len(w.readyClusters()), " clusters"))
		}
		if why, ofAll := w.unmetTogether(s); ofAll {
			return why
		}
		for _, m := range w.named(s.nodes) {
			if why := w.unmet(m, s.words); why != "" {
				return m.name() + ": " + why
			}
		}
		return ""
	})
	if why != "" {
		w.fail("%s: %s", s.line, why)
	}
}

func (w *world) unmetTogether(s step) (why string, applies bool) {
	switch seen := w.machine(s.nodes[0]).membership; s.words[0] {
	case "members":
		return unless(slices.Equal(seen.members, s.nodes), "the members are "+nodeNames(seen.members, " ")), true
	case "voters":
		return unless(slices.Equal(seen.voters, s.nodes), "the voters are "+nodeNames(seen.voters, " ")), true
	case "staying":
		return unless(slices.ContainsFunc(w.named(s.nodes), (*machine).stays), "all are leaving"), true
	}
	return "", false
}

func (m *machine) stays() bool {
	if m.node() == nil || m.node().Health().Removed {
		return false
	}
	c := m.node().AdminParts().Cluster
	return !c.View().Leaving(c.Node())
}

func (w *world) unmet(m *machine, words []string) string {
	text := words[len(words)-1]
	switch words[0] {
	case "ready":
		return unless(m.node() != nil, fmt.Sprint("it is not ready; exit: ", m.exit()))
	case "waiting":
		c := w.request(m, "GET", "/readyz", "")
		w.await(c)
		return unless(m.node() == nil && strings.Contains(string(c.body), text), "/readyz says "+string(c.body))
	case "kafka":
		c, err := w.network.ports.Dial(address(m.number, kafkaPort))
		if err != nil {
			return unless(text == "closed", err.Error())
		}
		_ = c.Close()
		return unless(text == "open", "the port takes connections")
	case "gone":
		return unless(!slices.Contains(w.anyMember().membership.members, m.number), "it is still a member")
	case "unknown":
		counting := w.where(func(other *machine) bool {
			return other != m && other.node() != nil && slices.Contains(other.membership.members, m.number)
		})
		return unless(len(counting) == 0, "it is a member")
	case "exit":
		return unless(m.exit() != nil && strings.Contains(m.exit().Error(), text), fmt.Sprint("its exit is ", m.exit()))
	case "problem":
		p, found := w.problem(m, words[1])
		return unless(found && strings.Contains(p.Kind+" "+p.Text, text), "the problem is "+p.Text)
	}
	return "the script has an unknown condition"
}

func unless(holds bool, why string) string {
	if holds {
		return ""
	}
	return why
}
