package admin

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/disks"
)

const shortDiskRemedy = "free or add space on NODE, shorten a stream with millrace stream retention, or delete its oldest messages with millrace stream trim; a stream with one segment shrinks only with trim --all"

const certificateRemedy = "replace the certificate's files on NODE, which then loads them by itself; for an authority, trust a new one everywhere first, and remove the old one last"

const stuckRemedy = "check the disks of the nodes in millrace replica list STREAM, and their links to NODE"

// scaleBack comes before any offer of a recovery, because a StatefulSet keeps the volumes of the pods that it drops.
const scaleBack = " (on Kubernetes, raise replicas again if it was lowered)"

// nodeConditions are the problems of a single node.
var nodeConditions = []condition[Health]{{
	kind: "node_failed", level: LevelCritical, unready: true,
	text:   func(h *Health) string { return because("it must stop", h.Failure) },
	remedy: "remove the cause that the log of NODE names, and start it again",
}, {
	kind: "node_removed", level: LevelCritical, unready: true,
	text: func(h *Health) string {
		return when(h.Removed, "it was removed from the cluster and is no longer a member")
	},
	remedy: "stop NODE; to join again, start it with an empty data directory",
}, {
	kind: "node_waiting", level: LevelCritical, unready: true,
	text:   func(h *Health) string { return h.Waiting },
	remedy: "wait for NODE, and read its log if this lasts",
}, {
	kind: "no_majority", level: LevelCritical, unready: true,
	text:   func(h *Health) string { return when(!h.Withdrawn, because("it has lost quorum", h.NoMajority)) },
	remedy: "start the missing nodes" + scaleBack + " or repair the network; if they are lost for good, see millrace cluster recover --help",
}, {
	kind: "node_stale", level: LevelCritical, unready: true,
	text: func(h *Health) string {
		return when(h.Stale, "it is stale and serves no clients, because it can't reach the metadata's leader or applies its changes too slowly")
	},
	remedy: "repair the network between NODE and the metadata's leader, or the disk of NODE; it serves again once it has caught up",
}, {
	kind: "cluster_split", level: LevelCritical,
	text: func(h *Health) string { return because("clients may reach two separate clusters", h.Split) },
	remedy: "export the streams of the node that has founded a cluster by mistake, set its join list, and start it with an empty data directory; " +
		"if both clusters are intended, correct the join list, or remove the member whose address is taken",
}, {
	kind: "no_join_list", level: LevelAdvice,
	text: func(h *Health) string {
		return when(h.NoJoinList, "it has no join list, so with an empty disk it would found another cluster unless a member reaches it within seconds")
	},
	remedy: "set join on NODE to the addresses of the other nodes; it applies at the next start",
}, {
	kind: "disk_failed", level: LevelCritical, unready: true,
	text:   func(h *Health) string { return because("the disk has failed", h.DiskFailure) },
	remedy: "follow the remedy in the log of NODE, such as freeing space or inodes; otherwise repair or replace its disk, and restart it",
}, {
	kind: "disk_stalled", level: LevelCritical,
	text:   func(h *Health) string { return when(h.DiskPace == paceStalled, stalledDisk(h.DiskPace)) },
	remedy: "check the device and the file system of NODE (dmesg), and its CPU limit; it recovers by itself when its disk answers",
}, {
	kind: "disk_recovering", level: LevelWarning,
	text:   func(h *Health) string { return when(h.DiskPace == paceRecovering, stalledDisk(h.DiskPace)) },
	remedy: "wait until NODE trusts its disk again, and find out why it stalled (dmesg, or a low CPU limit)",
}, {
	kind: "node_withdrawn", level: LevelCritical, unready: true,
	text: func(h *Health) string {
		return when(h.Withdrawn, "it has withdrawn because of its disk, and other nodes take over")
	},
	remedy: "repair the disk of NODE; until then, ask another node about the cluster",
}, {
	kind: "disk_slow", level: LevelWarning,
	text: func(h *Health) string {
		return when(h.DiskPace == paceSlow, fmt.Sprintf("its disk is slow: every sync takes %d ms or more", disks.SlowSyncMS))
	},
	remedy: "check the device of NODE, its limits and what else uses it (iostat -x); a low CPU limit also makes syncs look slow",
}, {
	kind: "disk_alarm", level: LevelWarning,
	text: func(h *Health) string {
		return when(h.DiskLevel == levelAlarm, "disk alarm: publishers are stopped until there is more space, unless their streams can move to other nodes")
	},
	remedy: shortDiskRemedy, particular: (*Health).tieredDiskRemedy,
}, {
	kind: "disk_low", level: LevelWarning,
	text: func(h *Health) string {
		return when(h.DiskLevel == levelLow, "the disk is low: retention runs to free space")
	},
	remedy: shortDiskRemedy, particular: (*Health).tieredDiskRemedy,
}, {
	kind: "memory_alarm", level: LevelWarning,
	text:   func(h *Health) string { return because("memory alarm, publishers are stopped", h.Memory) },
	remedy: "give NODE more memory, or look for slow clients with millrace connection list",
}, {
	kind: "replica_stopped", level: LevelCritical,
	text: func(h *Health) string {
		return when(h.StoppedReplicas > 0, counted(uint64(h.StoppedReplicas), "replica")+" stopped: "+some(h.Stopped, h.StoppedReplicas))
	},
	remedy: "remove the cause; NODE then starts its replicas again",
}, {
	kind: "folder_missing", level: LevelCritical,
	text: func(h *Health) string {
		return when(h.MissingFolders > 0, "streams wait for their folders: "+some(h.Missing, h.MissingFolders))
	},
	remedy: "move each folder back to that path, and NODE opens it within half a minute; if it is lost for good, millrace stream recover STREAM continues without its messages",
}, {
	kind: "compaction_overdue", level: LevelWarning,
	text: func(h *Health) string {
		return h.ErasureOverdue.text("replaced values may be on disk for longer than max.compaction.lag.ms")
	},
	remedy: overdueRemedy,
}, {
	kind: "compaction_overdue", level: LevelAdvice,
	text: func(h *Health) string {
		return h.CompactionOverdue.text("a round of compaction has been due for over an hour")
	},
	remedy: "remove the cause that is named; if the cleaner is only slow, give NODE more CPU or a faster disk",
}, {
	kind: "too_many_consumers", level: LevelCritical, subjects: noticed("too_many_consumers"),
	text: func(h *Health) string {
		return because("connected consumers lose their offsets, because more names are in use than a stream may store", some(h.Crowded, h.CrowdedStreams))
	},
	remedy: "raise tracking.stored_offsets on all nodes, or stop the application that keeps inventing names; millrace tracking list STREAM shows them",
}, {
	kind: "offset_evicted", level: LevelCritical, subjects: noticed("offset_evicted"),
	text: func(h *Health) string {
		evicted := noticed("offset_evicted")(h)
		var named []string
		for _, subject := range evicted {
			named = appendNamed(named, subject.String())
		}
		return because("within the last hour, consumers that had run for over an hour have lost their offsets to new names", some(named, len(evicted)))
	},
	remedy: "raise tracking.stored_offsets on all nodes; millrace events has each offset, which millrace tracking set stores again before the consumer starts",
}, {
	kind: "commit_metadata_full", level: LevelWarning, subjects: noticed("commit_metadata_full"),
	text: func(h *Health) string {
		return because("Kafka commits whose metadata grows beyond 256 bytes are refused, because the stream's 1 MiB for such metadata is used up", some(h.MetadataFull, h.MetadataFullStreams))
	},
	remedy: "delete the offsets of groups that are gone; millrace tracking list STREAM -o json shows each one's metadata_bytes",
}, {
	kind: "ids_out_of_order", level: LevelWarning, subjects: noticed("ids_out_of_order"),
	text: func(h *Health) string {
		return because("within the last hour, messages were confirmed as duplicates but probably not stored, because their publishing ids were out of order", some(h.Late, h.LatePublishers))
	},
	remedy: "resend the missing ones without a publisher name; then drop the name, or let the publisher count from 1 and resend failed messages before new ones",
}, {
	kind: "stream_stuck", level: LevelCritical,
	text: func(h *Health) string {
		return when(h.StuckStreams > 0, "no quorum confirms the messages of "+some(h.Stuck, h.StuckStreams))
	},
	remedy: stuckRemedy,
	particular: func(h *Health) string {
		return when(h.peersRemedy != "", h.peersRemedy+"; if that does not help, "+stuckRemedy)
	},
}, {
	kind: "offset_ahead", level: LevelWarning, subjects: noticed("offset_ahead"),
	text: func(h *Health) string {
		return because("consumers will skip new messages, because their stored offsets are beyond the stream's end", some(h.Ahead, h.OffsetsAhead))
	},
	remedy: "stop the consumer, run millrace tracking set STREAM CONSUMER first, and start it again",
}, {
	kind: "subscription_ahead", level: LevelWarning, subjects: noticed("subscription_ahead"),
	text: func(h *Health) string {
		return because("within the last 15 minutes, consumers began beyond a stream's end, so they skip messages", strings.Join(h.StartsAhead, ", "))
	},
	remedy: "if the stream was created again, stop the consumer, run millrace tracking set STREAM CONSUMER first or reset its own offset, and start it again",
}, {
	kind: "stalled_in_gap", level: LevelWarning, subjects: noticed("stalled_in_gap"),
	text: func(h *Health) string {
		return because("within the last 15 minutes, Kafka clients fetched at rising offsets inside an offset gap, so they process nothing", strings.Join(h.StalledInGap, ", "))
	},
	remedy: "if it is a Spark job, run it once without maxOffsetsPerTrigger; any other client must go on after the last record that it gets",
}, {
	kind: "topic_invalid", level: LevelWarning, subjects: noticed("topic_invalid"),
	text: func(h *Health) string {
		return because("Kafka groups or clients use names that are not valid topics, so they get nothing from those", strings.Join(h.InvalidTopics, "; "))
	},
	remedy: "if a partition was deleted, run millrace stream undelete; if it was unbound, unbind the later ones too, and bind all of them again in order; if the name collides with a stream or topic that is no longer used, delete that one; otherwise correct the subscription",
}, {
	kind: "kafka_alter_refused", level: LevelWarning, subjects: noticed("kafka_alter_refused"),
	text: func(h *Health) string {
		return because("within the last 15 minutes, calls of Kafka clients were refused, because their users lack the tag kafka-alter", strings.Join(h.RefusedAlters, ", "))
	},
	remedy: "if the user may change topics, and delete records and offsets, run millrace user tags USER kafka-alter, followed by its present tags; otherwise make the change yourself, or stop the client from sending it",
}, {
	kind: "kafka_topic_refused", level: LevelWarning, subjects: noticed("kafka_topic_refused"),
	text: func(h *Health) string {
		return because("within the last 15 minutes, Kafka clients could not create or change topics", strings.Join(h.RefusedTopics, "; "))
	},
	remedy: "remove the cause, correct the client's request, or create or change the topic yourself; MirrorMaker copies no other topic while it waits for one",
}, {
	kind: "kafka_group_refused", level: LevelWarning, subjects: noticed("kafka_group_refused"),
	text: func(h *Health) string {
		return because("within the last 15 minutes, Kafka clients were kept out of their groups, because their users lack a permission", strings.Join(h.RefusedGroups, ", "))
	},
	remedy: "if the group is that user's, allow it with millrace permission set and --groups, or --write for a name with amq.group. (repeat the other patterns), or in the token's scopes, and restart the application; otherwise stop it",
}, {
	kind: "permission_missing", level: LevelWarning, subjects: noticed("permission_missing"),
	text: func(h *Health) string {
		return because("Java clients are paused, because their users have lost a permission", some(h.Paused, h.MissingPermissions))
	},
	remedy: "grant it again with millrace permission set, which replaces the patterns configure, write and read, or in the token's scopes, and restart applications that don't go on; if the loss is intended, stop the application",
}, {
	kind: "filter_mistaken", level: LevelWarning, subjects: (*Health).mistakenFilters,
	text: func(h *Health) string {
		return about("filters skip messages, because they compare different types or lack quotes", h.mistakenFilters())
	},
	remedy: "compare the filter in millrace consumer list with millrace consume STREAM --last 1 -o json, correct it, and rewind the consumer if it has passed messages",
}, {
	kind: "filter_field_absent", level: LevelAdvice, subjects: (*Health).filtersWithoutField,
	text: func(h *Health) string {
		return about("filters name a property that no message seems to have", h.filtersWithoutField())
	},
	remedy: "unless that property is rare, correct its spelling before retention deletes the skipped messages",
}, {
	kind: "consumer_stuck", level: LevelAdvice, subjects: (*Health).stuckConsumers,
	text: (*Health).stuckConsumersText, particular: (*Health).stuckConsumersRemedy,
	remedy: closeStuck,
}, {
	kind: "mirror_stopped", level: LevelWarning,
	text: func(h *Health) string {
		return because("mirrors have stopped", h.feedsText(func(f *FeedHealth) string { return some(f.Stopped, f.StoppedMirrors) }))
	},
	remedy: "millrace mirror status gives the reason for each",
}, {
	kind: "mirror_stuck", level: LevelWarning,
	text: func(h *Health) string {
		return because("mirrors have made no progress for a minute", h.feedsText(func(f *FeedHealth) string { return some(f.Stuck, f.StuckMirrors) }))
	},
	remedy: "check the source and the network path to it; millrace mirror status gives the last error",
}, {
	kind: "feed_failing", level: LevelWarning,
	text: func(h *Health) string {
		return because("new streams of a source get no mirrors", h.feedsText(func(f *FeedHealth) string { return f.Failure }))
	},
	remedy: "check the source's HTTP API and the feed's login; millrace mirror list shows the feed",
}, {
	kind: "deletions_waiting", level: LevelWarning,
	text: func(h *Health) string {
		return because("users or other definitions that a source has deleted remain valid here", h.feedsText(func(f *FeedHealth) string { return f.DeletionsWait }))
	},
	remedy: "millrace mirror status lists them; unless the source has lost its metadata, accept them with millrace mirror resume FEED",
}, {
	kind: "rights_not_copied", level: LevelAdvice,
	text: func(h *Health) string {
		return because("a source has changed users or rights that its feed leaves alone", h.feedsText(func(f *FeedHealth) string { return f.NotCopied }))
	},
	remedy: "millrace mirror status lists them; make the same changes here",
}, {
	kind: "mirror_detached", level: LevelAdvice, // every switch passes through this state
	text:   func(h *Health) string { return because("mirrors have no feed, so they copy nothing", h.detachedText()) },
	remedy: "continue them with millrace mirror create, or delete those that nobody needs",
}, {
	kind: "switch_unfinished", level: LevelWarning,
	text: func(h *Health) string {
		return because("a switch is unfinished, so neither side may take messages", h.feedsText(func(f *FeedHealth) string { return f.Switch }))
	},
	remedy: "unless it is still running, finish it with millrace mirror switch FEED",
}, {
	kind: "bucket_unsaved", level: LevelWarning,
	text:   func(h *Health) string { return h.Bucket.lateText() },
	remedy: "millrace bucket check tests the bucket from every node; if that works and millrace bucket status notes no other cause, NODE gets more messages than it can upload",
}, {
	kind: "bucket_unreadable", level: LevelCritical,
	text:   func(h *Health) string { return h.Bucket.unreadableText() },
	remedy: "millrace bucket check tests the bucket from every node; if that works, millrace bucket verify --read names the objects to put back",
}, {
	kind: "bucket_expiring", level: LevelCritical,
	text:   func(h *Health) string { return h.Bucket.expiryText() },
	remedy: "remove the rule from the bucket, or limit it to other prefixes; the nodes delete expired messages themselves",
}, {
	kind: "bucket_failing", level: LevelWarning,
	text:   func(h *Health) string { return h.Bucket.upkeepText() },
	remedy: "millrace bucket check tests the bucket from every node; uploads resume automatically once that works",
}, {
	kind: "clock_off", level: LevelWarning,
	text:   func(h *Health) string { return because("the clock is off", h.Clock) },
	remedy: "set the clock of NODE, and check its time service",
}, {
	kind: "clocks_disagree", level: LevelWarning,
	text: func(h *Health) string {
		return because("it deletes nothing by age, because it knows only two clocks and they disagree", h.ClocksDisagree)
	},
	remedy: "correct the wrong one of the running nodes' clocks, or start a third node",
}, {
	kind: "time_outvoted", level: LevelWarning,
	text: func(h *Health) string {
		return when(h.TimeOutvoted, "its time differs from that of most nodes, so it deletes nothing by age")
	},
	remedy: "wait a few seconds until NODE has adopted their time; if this lasts, check the clocks of all nodes",
}, {
	kind: "oauth_no_keys", level: LevelCritical,
	text: func(h *Health) string {
		return when(h.OAuthKeys == 0, because("it accepts no token, because it has no keys", h.OAuthFailure))
	},
	remedy: "check the issuer, the network path to it from NODE, and the oauth settings; NODE tries again by itself",
}, {
	kind: "oauth_old_keys", level: LevelWarning,
	text: func(h *Health) string {
		return when(h.OAuthKeys > 0, because("it checks tokens with the keys that it loaded earlier", h.OAuthFailure))
	},
	remedy: "check the issuer and the network path to it from NODE; don't restart NODE meanwhile, because it would lose the keys",
}, {
	kind: "keys_differ", level: LevelCritical,
	text: func(h *Health) string {
		odd := h.Keys.oddAgainst
		return when(len(odd) > 0, "its secret or certificates don't match those of "+some(odd[:min(len(odd), 5)], len(odd))+", so new links to them fail")
	},
	remedy: "give NODE the cluster.secret_file or node.tls.ca of the others, and a valid certificate; restart no node until then",
}, {
	kind: "keys_unloadable", level: LevelWarning,
	text: func(h *Health) string {
		return because("it uses its previous keys, and could not start again", h.Keys.Unloadable)
	},
	remedy: "fix that file on NODE, which then loads it by itself",
}, {
	kind: "retention_below_file", level: LevelAdvice,
	text: func(h *Health) string {
		return because("streams keep less than definitions.file asks for", some(h.Short, h.ShortStreams))
	},
	remedy: "millrace import definitions FILE --dry-run shows which entries a start skips; correct them in the file of NODE, or lift the limit that the stream has instead",
}, {
	kind: "second_secret", level: LevelAdvice,
	text: func(h *Health) string {
		return when(h.Keys.Secrets > 1, fmt.Sprintf("it accepts %d secrets, so a change of the secret is not finished", h.Keys.Secrets))
	},
	remedy: "once the new secret is the first line of cluster.secret_file on every node, remove the other lines on NODE",
}, {
	kind: "extra_authority", level: LevelAdvice,
	text: func(h *Health) string {
		return when(h.Keys.moreAuthorities, "it accepts more certificate authorities than another node, so a change of the authority is not finished")
	},
	remedy: "give all nodes the same node.tls.ca; once all have new certificates, remove the old authority on NODE",
}, {
	kind: "certificate_expired", level: LevelCritical,
	text:   func(h *Health) string { return h.Keys.Expired },
	remedy: certificateRemedy,
}, {
	kind: "certificate_expiring", level: LevelAdvice,
	text:   func(h *Health) string { return h.Keys.Expiring },
	remedy: certificateRemedy,
}, {
	kind: "certificate_lacks_host", level: LevelAdvice,
	text: func(h *Health) string {
		return because("its certificate does not cover the host that it advertises to TLS clients", h.Keys.MissingHost)
	},
	remedy: "unless a proxy ends TLS there, give NODE a certificate with that name, or correct advertised.tls_host or kafka.tls.advertised",
}, {
	kind: "node_silent", level: LevelWarning,
	text:   func(h *Health) string { return because("its health is unknown", h.Silent) },
	remedy: "run millrace status on NODE, and check its load and network",
}}
