package catalog

import "github.com/millrace/millrace/replication/protocol"

// This file decides how long a consumer group waits for the members on a node that has failed. Such
// a member may still be consuming, so the group replaces it only after a timeout. The command
// ReachMembers (groups.go) records each step.

// Away maps each node that is out of contact to the length of its absence in milliseconds,
// or to Unseen.
type Away map[protocol.NodeID]int64

// Unseen means that the observer has only just started and can't tell yet whether the node
// is up. The node's members stay as they are.
const Unseen = -1

// GroupSteps returns the commands that update the groups after nodes have gone or
// returned. The members of an absent node are disconnected at once, and presumed down
// after timeout milliseconds. They stay presumed down even if a new observer counts a
// shorter absence. The members of a removed node leave.
func GroupSteps(s *State, away Away, timeout int64) []Body {
	var steps []Body
	seen := map[protocol.NodeID]bool{}
	left := map[MemberID]bool{}
	for g := range s.Groups() {
		for _, m := range g.Members {
			if m.Kafka { // it belongs to no node
				continue
			}
			if _, is := s.Node(m.Node); !is {
				if whole := (MemberID{Node: m.Node, Connection: m.Connection}); !left[whole] {
					left[whole] = true
					steps = append(steps, &LeaveGroups{Node: m.Node, Connections: []string{m.Connection}})
				}
				continue
			}
			reach := Connected
			if gone, is := away[m.Node]; is {
				if gone == Unseen {
					continue
				}
				reach = Disconnected
				if gone >= timeout {
					reach = PresumedDown
				}
			}
			if m.reaches(reach) && !seen[m.Node] {
				seen[m.Node] = true
				steps = append(steps, &ReachMembers{m.Node, reach})
			}
		}
	}
	return steps
}
