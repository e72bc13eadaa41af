package admin

import (
	"fmt"
	"strings"
	"time"
)

// Health is what a node knows of itself now. Each node fills it for itself
// (node/health.go) and tells the others. Empty fields are no
// problem. A new condition is a field here, a row in nodeConditions, and the line
// that fills the field.
type Health struct {
	Node    string `json:"node"`
	Version string `json:"version"`
	// Failure is why the node must stop.
	Failure string `json:"failure,omitempty"`
	// Removed: the node is no member of its cluster any more.
	Removed bool `json:"removed,omitempty"`
	// Waiting is what the start waits for.
	Waiting string `json:"waiting,omitempty"`
	// NoMajority is who is missing for the node to be one of a majority.
	NoMajority string `json:"no_majority,omitempty"`
	// DiskFailure is why the disk can't be read or written.
	DiskFailure string `json:"disk_failure,omitempty"`
	// DiskLevel is ok, low or alarm.
	DiskLevel string `json:"disk_level,omitempty"`
	// Memory is why publishers are stopped for it. MemoryUsed is without garbage;
	// ConnectionsHold is the part that clients keep waiting, and ConnectionsClosed
	// counts those that were closed for it.
	Memory            string `json:"memory,omitempty"`
	MemoryUsed        int64  `json:"memory_used_bytes,omitempty"`
	MemoryLimit       int64  `json:"memory_limit_bytes,omitempty"`
	ConnectionsHold   int64  `json:"connections_held_bytes,omitempty"`
	ConnectionsClosed uint64 `json:"connections_closed_for_memory,omitempty"`
	// Clock is how this node's clock differs from those of the others.
	Clock string `json:"clock,omitempty"`
	// ClockAheadMS is how far it is ahead of most; below 0: behind.
	ClockAheadMS int64 `json:"clock_ahead_ms,omitempty"`
	// StoppedReplicas should run here and don't. Stopped names some of them and
	// says why.
	StoppedReplicas int      `json:"stopped_replicas,omitempty"`
	Stopped         []string `json:"stopped,omitempty"`
	// Silent is why another node could not be asked how it is.
	Silent string `json:"silent,omitempty"`
}

// unready is why the node serves no clients; empty: it does.
func (h *Health) unready() string {
	var why []string
	for _, c := range nodeConditions {
		if text := c.text(h); c.unready && text != "" {
			why = append(why, text)
		}
	}
	return strings.Join(why, "; ")
}

// Levels of a Problem.
const (
	LevelWarning  = "warning"  // somebody should look at it soon
	LevelCritical = "critical" // clients suffer from it, or messages are at risk
)

// Problem is one reason why the cluster is degraded.
type Problem struct {
	Kind  string `json:"kind"`  // for scripts; the same for all problems of a kind
	Level string `json:"level"` // warning or critical
	Node  string `json:"node,omitempty"`
	Text  string `json:"text"` // for people
}

// condition is something that can be wrong with a T. Its text says what is wrong,
// and is empty if nothing is.
type condition[T any] struct {
	kind, level string
	text        func(*T) string
	// unready: a node serves no clients while this is so.
	unready bool
}

// nodeConditions are what a node can say of itself.
var nodeConditions = []condition[Health]{
	{"node_failed", LevelCritical, func(h *Health) string { return because("it must stop", h.Failure) }, true},
	{"node_removed", LevelCritical, func(h *Health) string {
		return when(h.Removed, "it was removed from the cluster and is no member any more")
	}, true},
	{"node_waiting", LevelCritical, func(h *Health) string { return h.Waiting }, true},
	{"no_majority", LevelCritical, func(h *Health) string { return because("it is without a majority", h.NoMajority) }, true},
	{"disk_failed", LevelCritical, func(h *Health) string { return because("the disk has failed", h.DiskFailure) }, true},
	{"disk_alarm", LevelWarning, func(h *Health) string {
		return when(h.DiskLevel == levelAlarm, "disk alarm: publishers are stopped until there is more space")
	}, false},
	{"disk_low", LevelWarning, func(h *Health) string {
		return when(h.DiskLevel == levelLow, "the disk is low: retention runs to free space")
	}, false},
	{"memory_alarm", LevelWarning, func(h *Health) string {
		return because("memory alarm, publishers are stopped", h.Memory)
	}, false},
	{"replica_stopped", LevelCritical, func(h *Health) string {
		return when(h.StoppedReplicas > 0, counted(uint64(h.StoppedReplicas), "replica")+" stopped: "+some(h.Stopped, h.StoppedReplicas))
	}, false},
	{"clock_off", LevelWarning, func(h *Health) string { return because("the clock is off", h.Clock) }, false},
	{"node_silent", LevelWarning, func(h *Health) string { return because("it does not say how it is", h.Silent) }, false},
}

// clusterConditions are what no node can see by itself.
var clusterConditions = []condition[Cluster]{
	{"metadata_unled", LevelCritical, func(c *Cluster) string {
		return when(!c.Seen, "no leader of the metadata answers: streams can't be created or elect leaders")
	}, false},
	{"node_down", LevelWarning, func(c *Cluster) string {
		down := c.down()
		return when(len(down) > 0, "down: "+strings.Join(down, ", "))
	}, false},
	{"stream_unled", LevelCritical, func(c *Cluster) string {
		return when(c.WithoutLeader > 0, "streams without a leader: "+some(c.unled, c.WithoutLeader))
	}, false},
	{"under_replicated", LevelWarning, func(c *Cluster) string {
		return when(c.UnderReplicated > 0, fmt.Sprintf("of %s, %d lack a replica that counts", counted(uint64(c.Streams), "stream"), c.UnderReplicated))
	}, false},
}

// Values of Disk.Level and Health.DiskLevel other than ok.
const (
	levelLow   = "low"
	levelAlarm = "alarm"
)

func because(what, why string) string { return when(why != "", what+": "+why) }

func when(holds bool, text string) string {
	if holds {
		return text
	}
	return ""
}

func counted(n uint64, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}

// some names the first of so many.
func some(names []string, of int) string {
	text := strings.Join(names, ", ")
	if of > len(names) {
		text += fmt.Sprintf(" and %d more", of-len(names))
	}
	return text
}

// Seen is what problems are found in.
type Seen struct {
	// Nodes are what nodes say of themselves, the one that is asked first.
	Nodes []Health
	// Cluster is how the metadata's leader sees the nodes and streams; nil while
	// the node that is asked is no member yet.
	Cluster *Cluster
	at      time.Time
}

// Problems lists what is wrong, with the node that is asked first. Whatever says
// how the cluster is takes it from here: status, checks, metrics, /readyz and the
// page. So all of them agree.
func Problems(seen *Seen) []Problem {
	list := []Problem{}
	for i := range seen.Nodes {
		h := &seen.Nodes[i]
		for _, c := range nodeConditions {
			text := c.text(h)
			switch {
			case text == "":
				continue
			case c.unready:
				text = h.Node + " is not ready: " + text
			default:
				text = h.Node + ": " + text
			}
			list = append(list, Problem{c.kind, c.level, h.Node, text})
		}
	}
	if seen.Cluster == nil || seen.Cluster.Removed {
		return list // the node knows nothing of the others
	}
	for _, c := range clusterConditions {
		if text := c.text(seen.Cluster); text != "" {
			list = append(list, Problem{Kind: c.kind, Level: c.level, Text: text})
		}
	}
	return list
}

// problemKinds counts the problems of each kind that there is, found or not.
func problemKinds(found []Problem) map[string]int {
	count := map[string]int{}
	for _, c := range nodeConditions {
		count[c.kind] = 0
	}
	for _, c := range clusterConditions {
		count[c.kind] = 0
	}
	for _, p := range found {
		count[p.Kind]++
	}
	return count
}

// texts are the problems for people.
func texts(list []Problem) []string {
	out := make([]string, 0, len(list))
	for _, p := range list {
		out = append(out, p.Text)
	}
	return out
}
