package admin

import (
	"cmp"
	"fmt"
	"strings"
)

// clusterConditions are the problems that need a view of all nodes.
var clusterConditions = []condition[Cluster]{{
	kind: "metadata_unled", level: LevelCritical,
	text: func(c *Cluster) string {
		return when(!c.Seen, "no leader of the metadata answers: streams can't be created or elect leaders")
	},
	remedy: "bring back a quorum of the voters in millrace cluster members",
}, {
	kind: "guest_password", level: LevelAdvice,
	text: func(c *Cluster) string {
		return when(c.guestPassword, "guest still has its default password, and a proxy on a node's machine can let strangers use it")
	},
	remedy: "millrace user passwd guest, or add another administrator and delete guest",
}, {
	kind: "node_down", level: LevelWarning,
	text:       (*Cluster).downText,
	remedy:     "start the node" + scaleBack + ", or use millrace cluster remove if it is gone for good",
	particular: func(c *Cluster) string { return cmp.Or(c.linkRemedy(), c.copies.downRemedy) },
}, {
	kind: "removal_waiting", level: LevelWarning,
	text: func(c *Cluster) string {
		return when(len(c.RemovalAwaits) > 0, "a removal waits until these voters have caught up: "+strings.Join(c.RemovalAwaits, ", "))
	},
	remedy: "start them, or use millrace cluster remove if they are gone for good; keep the leaving nodes running until then",
}, {
	kind: "stream_damaged", level: LevelCritical,
	text: func(c *Cluster) string {
		return c.copies.stranded.text("consumers are blocked by corruption, and no healthy replica answers")
	},
	remedy:     "bring back a healthy replica, or delete the corrupt messages with millrace stream trim",
	particular: func(c *Cluster) string { return c.copies.stranded.remedy },
}, {
	kind: "replica_damaged", level: LevelWarning,
	text:       func(c *Cluster) string { return c.copies.repairable.text("damaged replicas are not repaired yet") },
	remedy:     "millrace replica repair STREAM",
	particular: func(c *Cluster) string { return c.copies.repairable.remedy },
}, {
	kind: "stream_unled", level: LevelCritical,
	text: func(c *Cluster) string {
		return when(c.WithoutLeader > 0, "streams without a leader: "+some(c.leaderless, c.WithoutLeader))
	},
	remedy: "bring back a quorum of the replicas in millrace replica list STREAM",
}, {
	kind: "stream_no_majority", level: LevelCritical,
	text: func(c *Cluster) string {
		return when(c.Seen && c.stranded.count > 0, "streams that have lost quorum: "+some(c.stranded.names, c.stranded.count))
	},
	remedy:     "start the nodes that are down" + scaleBack + "; if their data is lost for good, millrace stream recover --all shows what may be lost before it changes anything",
	particular: (*Cluster).linkRemedy,
}, {
	kind: "stream_restoring", level: LevelWarning,
	text: func(c *Cluster) string {
		return when(c.restoring.count > 0, "streams refuse clients until their restore has finished: "+some(c.restoring.names, c.restoring.count)+
			when(c.bucket.url != "", " (if it reads the cluster's own folder in the bucket, nothing is deleted there meanwhile)"))
	},
	remedy: "if the millrace restore or stream import has stopped, run it again; to give up, delete these streams. After stream recover, see millrace bucket check",
}, {
	kind: "stream_blocked", level: LevelWarning,
	text: func(c *Cluster) string {
		return when(c.held.count > 0, "publishers wait or are refused: "+some(c.held.names, c.held.count))
	},
	remedy: "end the alarm or the drain of the named node, or repair its link to the stream's leader; a blocked connection resumes once its other streams do",
}, {
	kind: "under_replicated", level: LevelWarning,
	text: func(c *Cluster) string {
		return when(c.UnderReplicated > 0, fmt.Sprintf("under-replicated: %d of %s", c.UnderReplicated, counted(uint64(c.Streams), "stream")))
	},
	remedy:     "start the nodes that are down, or add one that has free space and is not drained; millrace stream list and replica list STREAM show the progress",
	particular: (*Cluster).linkRemedy,
}, {
	kind: "follower_behind", level: LevelWarning,
	text: func(c *Cluster) string {
		return when(len(c.behind) > 0, "replicas are too far behind their leaders to serve consumers on "+strings.Join(c.behind, ", "))
	},
	remedy: "check the disk and the links of that node; millrace replica list STREAM shows how far it is",
}, {
	kind: "offset_shared", level: LevelWarning, subjects: func(c *Cluster) []Subject { return c.sharedOffsets },
	text:   func(c *Cluster) string { return sharedOffsetsText(c.sharedOffsets) },
	remedy: "give each pipeline its own user with the tag resume, and only one consumer for each stream",
}, {
	kind: "filters_differ", level: LevelWarning, subjects: func(c *Cluster) []Subject { return c.mixedFilters },
	text: func(c *Cluster) string {
		return about("consumers of one name have different filters, so each skips messages that another wants", c.mixedFilters)
	},
	remedy: "give each filter its own consumer name, and replay what was skipped; millrace consumer list shows the filters",
}, {
	kind: "cluster_replaced", level: LevelCritical,
	text:   func(c *Cluster) string { return c.bucket.replaced },
	remedy: ReplacedRemedy,
}, {
	kind: "bucket_halted", level: LevelWarning,
	text:   func(c *Cluster) string { return c.bucket.haltText() },
	remedy: "check bucket.url and its mount, and stop any clone of this cluster; if uploads stay halted, run millrace bucket resume, which shows its plan first",
}, {
	kind: "bucket_damaged", level: LevelCritical,
	text: func(c *Cluster) string {
		return c.bucket.damaged.text("uploaded streams can't be read from the bucket")
	},
	remedy: "put the objects back if you can; millrace bucket resume then uploads what the nodes still have, and with --accept loss lets readers skip the rest",
}, {
	kind: "bucket_unmatched", level: LevelWarning,
	text:   func(c *Cluster) string { return c.bucket.unmatched },
	remedy: "correct bucket.streams on all nodes; millrace bucket status shows which streams are excluded",
}, {
	kind: "bucket_differs", level: LevelWarning,
	text: func(c *Cluster) string {
		return c.bucket.differing.text("the cluster uploads to " + c.bucket.url + ", but")
	},
	remedy: "give all nodes the same bucket.url; to stop uploading there, change it on all nodes and run millrace bucket off",
}, {
	kind: "bucket_foreign", level: LevelAdvice,
	text: func(c *Cluster) string {
		return c.bucket.strays.text("the cluster's folder in the bucket has objects that nothing deletes")
	},
	remedy: "move them elsewhere; the next sweep notices that",
}, {
	kind: "name_shared", level: LevelAdvice, subjects: func(c *Cluster) []Subject { return c.sharedNames },
	text: func(c *Cluster) string {
		return about("consumers outside a group share a name, so the slower one skips messages when it restarts", c.sharedNames)
	},
	remedy: "give each consumer its own name, or let them form a group; if they store no offsets here, add ^NAME$ to stream.untracked_consumers",
}, {
	kind: "policy_misses_topic", level: LevelWarning, subjects: func(c *Cluster) []Subject { return missedSubjects(c.misses) },
	text:   func(c *Cluster) string { return missesText(c.misses) },
	remedy: "set the policy again with a pattern that matches the partitions; if they should keep less, give them a policy of higher priority",
}, {
	kind: "keeps_all_records", level: LevelAdvice,
	text:   func(c *Cluster) string { return c.keptTopics },
	remedy: "if no program needs a key's older records, run millrace stream compact TOPIC, or millrace stream compact --all",
}, {
	kind: "few_replicas", level: LevelAdvice,
	text:   func(c *Cluster) string { return c.census.inheritedText() },
	remedy: "millrace replica count STREAM 3, or millrace replica count --all declared",
}, {
	kind: "few_nodes", level: LevelAdvice,
	text:   func(c *Cluster) string { return c.census.crampedText() },
	remedy: "start another node with --join, or lower the replication factor with millrace replica count",
}, {
	kind: "rack_needed", level: LevelAdvice,
	text:   func(c *Cluster) string { return c.census.racksText() },
	remedy: "run nodes in three racks; millrace replica balance --all spreads replicas that don't move by themselves",
}, {
	kind: "nodes_uneven", level: LevelAdvice,
	text: func(c *Cluster) string {
		return when(c.needsRebalance, "the nodes are unbalanced, and these replicas are not rebalanced automatically")
	},
	remedy: "millrace replica balance --all moves them; with replicas.balance = on, rebalancing is automatic",
}, {
	kind: "super_stream_hidden", level: LevelAdvice,
	text: func(c *Cluster) string {
		return c.hidden.text("streams hide super streams of the same name, so publish and the Go client don't reach the partitions")
	},
	remedy: "if the stream is a mistake, copy its messages, run millrace stream delete STREAM, and publish them again",
}, {
	kind: "policy_keys_idle", level: LevelAdvice,
	text:   func(c *Cluster) string { return c.idle.policies.text("keys of policies have no effect") },
	remedy: "correct a misspelled key or a bad value, and remove the keys of federation and sharding, which Millrace lacks",
}, {
	kind: "arguments_idle", level: LevelAdvice,
	text:   func(c *Cluster) string { return c.idle.streams.text("arguments of streams have no effect") },
	remedy: "millrace stream retention STREAM --set max-age=AGE sets retention; the other features of queues need a change of the application",
}}
