package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// StopCheck lists what would fail if a node stopped.
type StopCheck struct {
	Node     string   `json:"node"`
	Safe     bool     `json:"safe"`               // the metadata and all streams would keep working
	Metadata string   `json:"metadata,omitempty"` // why the metadata would lose its majority
	Streams  []string `json:"streams"`            // the streams that would lose theirs, with reasons
	Checked  int      `json:"checked"`            // the number of streams with a replica on the node
	Restart  string   `json:"restart,omitempty"`  // why the node could not come back
}

// stopCheck counts only the nodes and replicas that are known to work.
func (a clusterAPI) stopCheck(r *Request) (any, error) {
	node := r.PathValue("node")
	if err := checkMember(r.View, node); err != nil {
		return nil, err
	}
	seen := a.health.collect()
	unfit := unfitNodes(seen)
	check := StopCheck{Node: node, Streams: []string{}, Metadata: metadataWithout(seen.Cluster, node, unfit)}
	check.Restart = restartObstacle(seen.Nodes, node)
	addFullDisks(unfit, seen.Nodes) // that affects streams, but not the metadata
	var affected []*catalog.Stream
	for stream := range a.cluster.View().Streams() {
		if votes(stream, node) {
			affected = append(affected, stream)
		}
	}
	for i, found := range a.streams.inspect(r, affected) {
		if why := streamWithout(affected[i], node, unfit, found); why != "" {
			check.Streams = append(check.Streams, affected[i].Name+": "+why)
		}
	}
	check.Checked = len(affected)
	check.Safe = check.Metadata == "" && check.Restart == "" && len(check.Streams) == 0
	return check, nil
}

// restartObstacle returns why a node could not start again or link to the others, or "".
func restartObstacle(nodes []Health, node string) string {
	for _, h := range nodes {
		switch {
		case h.Node == node && h.Keys.Unloadable != "":
			return because("it could not start again", h.Keys.Unloadable)
		case h.Node == node && len(h.Keys.Mismatched) > 0, slices.Contains(h.Keys.Mismatched, node):
			return "its secret or certificates don't match another node's, so it could not link to that again"
		}
	}
	return ""
}

// addFullDisks adds the nodes that can confirm no message. If all disks are full, a stop makes nothing worse, and the
// remedy may need a restart.
func addFullDisks(unfit map[string]string, nodes []Health) {
	hasSpace := func(h Health) bool { return h.DiskLevel != levelAlarm }
	for _, h := range nodes {
		if !hasSpace(h) && unfit[h.Node] == "" && slices.ContainsFunc(nodes, hasSpace) {
			unfit[h.Node] = "its disk is nearly full"
		}
	}
}

func votes(stream *catalog.Stream, node string) bool {
	return slices.ContainsFunc(stream.Replicas, func(r catalog.Replica) bool { return r.Voter && string(r.Node) == node })
}

// unfitNodes maps each unreliable member to the reason. A member of unknown health is
// unreliable.
func unfitNodes(seen *Seen) map[string]string {
	unfit := map[string]string{}
	for _, m := range seen.Cluster.Members {
		at := slices.IndexFunc(seen.Nodes, func(h Health) bool { return h.Node == m.Node })
		switch {
		case stalledDisk(m.DiskPace) != "":
			unfit[m.Node] = stalledDisk(m.DiskPace)
		case m.State != memberUp:
			unfit[m.Node] = "it is down"
		case m.Draining:
			unfit[m.Node] = "it is drained and may be stopped"
		case at < 0 || seen.Nodes[at].Silent != "":
			unfit[m.Node] = "its health is unknown"
		default:
			unfit[m.Node] = seen.Nodes[at].unready()
		}
	}
	return unfit
}

// metadataWithout returns why the metadata would lose its majority without a node, or "".
func metadataWithout(c *Cluster, node string, unfit map[string]string) string {
	var voters []string
	isVoter := false
	for _, m := range c.Members {
		if m.Voter {
			voters = append(voters, m.Node)
			isVoter = isVoter || m.Node == node
		}
	}
	switch {
	case !c.Seen:
		return "the metadata has no leader now"
	case !isVoter:
		return ""
	}
	return majorityWithout(voters, node, "voters must be up", func(n string) string { return unfit[n] })
}

// streamWithout returns why a stream would lose its majority of in-sync, undamaged replicas without a node, or "".
func streamWithout(stream *catalog.Stream, node string, unfit map[string]string, found catalog.Findings) string {
	survey := catalog.Survey{Up: func(protocol.NodeID) bool { return true }, Findings: found} // unfit has the others
	var voters []string
	flaws := map[string]string{}
	for _, r := range stream.Replicas {
		if r.Voter {
			voters = append(voters, string(r.Node))
			flaws[string(r.Node)] = cmp.Or(when(r.NonVoting, "it is being filled"), survey.Flaw(r))
		}
	}
	return majorityWithout(voters, node, "replicas must be in sync", func(n string) string { return cmp.Or(unfit[n], flaws[n]) })
}

// majorityWithout returns why the other voters are no majority, or "". problem returns why
// a voter doesn't count.
func majorityWithout(voters []string, node, must string, problem func(node string) string) string {
	var left, lost []string
	for _, v := range voters {
		if v == node {
			continue
		}
		if why := problem(v); why == "" {
			left = append(left, v)
		} else {
			lost = append(lost, v+": "+why)
		}
	}
	need := len(voters)/2 + 1
	if len(left) >= need {
		return ""
	}
	text := fmt.Sprintf("%d of %d %s; without it %s", need, len(voters), must, only(left))
	return text + when(len(lost) > 0, " ("+strings.Join(lost, "; ")+")")
}

func only(left []string) string {
	if len(left) == 0 {
		return "none is"
	}
	return "only " + strings.Join(left, ", ") + " would be"
}
