package admin

import (
	"strings"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/node/hosting"
)

// Health is a node's report about itself. An empty field means no problem. A new condition
// needs a field here, a row in nodeConditions and a line in node/health.go.
type Health struct {
	Node        string `json:"node"`
	Version     string `json:"version"`
	Failure     string `json:"failure,omitempty"`      // why the node must stop
	Removed     bool   `json:"removed,omitempty"`      // the node has left its cluster
	Waiting     string `json:"waiting,omitempty"`      // what the start is waiting for
	NoMajority  string `json:"no_majority,omitempty"`  // the nodes that are missing for a majority
	Split       string `json:"split,omitempty"`        // a node that should be in this cluster, and is in another
	Stale       bool   `json:"stale,omitempty"`        // the node may lack definitions that the others have
	NoJoinList  bool   `json:"no_join_list,omitempty"` // the node is one of several, and its settings name none of them
	DiskFailure string `json:"disk_failure,omitempty"` // why the disk can't be read or written
	DiskLevel   string `json:"disk_level,omitempty"`   // ok, low or alarm
	DiskPace    string `json:"disk_pace,omitempty"`    // slow, stalled or recovering
	Withdrawn   bool   `json:"withdrawn,omitempty"`    // the node has closed its connections because its disk has stalled

	KafkaWaiting string `json:"kafka_waiting,omitempty"` // always empty; package node promises the field

	Memory            string `json:"memory,omitempty"`            // why the memory alarm is on
	MemoryUsed        int64  `json:"memory_used_bytes,omitempty"` // without garbage
	MemoryLimit       int64  `json:"memory_limit_bytes,omitempty"`
	ConnectionsHold   int64  `json:"connections_held_bytes,omitempty"` // the part that clients hold
	ConnectionsClosed uint64 `json:"connections_closed_for_memory,omitempty"`
	Spooled           int64  `json:"connections_spooled_bytes,omitempty"` // on disk, for slow clients
	LogLinesDropped   uint64 `json:"log_lines_dropped,omitempty"`

	Clock           string   `json:"clock,omitempty"`            // how the clock differs from the others
	ClockAheadMS    int64    `json:"clock_ahead_ms,omitempty"`   // negative if it is behind
	TimeOutvoted    bool     `json:"time_outvoted,omitempty"`    // most nodes keep another time
	ClocksDisagree  string   `json:"clocks_disagree,omitempty"`  // how far the only two known clocks are apart
	StoppedReplicas int      `json:"stopped_replicas,omitempty"` // replicas that should run and don't
	Stopped         []string `json:"stopped,omitempty"`          // some of them, with reasons
	MissingFolders  int      `json:"missing_folders,omitempty"`  // streams whose only replica has lost its folder here
	Missing         []string `json:"missing,omitempty"`          // some of them, with their paths
	StuckStreams    int      `json:"stuck_streams,omitempty"`    // streams that the node leads and can't commit
	Stuck           []string `json:"stuck,omitempty"`            // some of them
	Unreached       []string `json:"unreached,omitempty"`        // nodes to which it has had no link for some seconds
	// Feeds sums up the mirrors that the node leads, by feed.
	Feeds  []FeedHealth `json:"feeds,omitempty"`
	Silent string       `json:"silent,omitempty"` // why the node did not report

	Damaged []hosting.Damage `json:"damaged,omitempty"` // replicas with damaged segments

	// StuckConsumers counts the active members of groups that take no messages. StuckMembers has some of them.
	StuckConsumers int                  `json:"stuck_consumers,omitempty"`
	StuckMembers   []broker.StuckMember `json:"stuck_members,omitempty"`
	// Resuming has the consumers that the tag resume has named.
	Resuming     []broker.Resuming    `json:"resuming,omitempty"`
	GroupFilters []broker.GroupFilter `json:"group_filters,omitempty"`

	OffsetsAhead int      `json:"offsets_ahead,omitempty"` // stored offsets beyond the end of a stream that the node leads
	Ahead        []string `json:"ahead,omitempty"`         // some of them
	// StartsAhead has recent subscriptions that began beyond the end of their stream.
	StartsAhead []string `json:"starts_ahead,omitempty"`
	// StalledInGap has the Kafka clients that have recently fetched at rising offsets inside an offset gap.
	StalledInGap []string `json:"stalled_in_gap,omitempty"`
	// InvalidTopics says why some topics of Kafka's groups and clients are not valid.
	InvalidTopics []string `json:"invalid_topics,omitempty"`
	// RefusedAlters has recent calls of Kafka clients whose users lack the tag kafka-alter.
	RefusedAlters []string `json:"refused_alters,omitempty"`
	// RefusedTopics has recent calls of Kafka clients that have failed to create or change a topic, each with its reason.
	RefusedTopics []string `json:"refused_topics,omitempty"`
	// RefusedGroups has the permissions that Kafka clients have recently lacked for their groups.
	RefusedGroups []string `json:"refused_groups,omitempty"`
	// CompactTopics is always empty; package node promises the field.
	CompactTopics []TopicSize `json:"compact_topics,omitempty"`
	// ErasureOverdue has the replicas that are past their max.compaction.lag.ms, and CompactionOverdue the others whose
	// round has been due for an hour.
	ErasureOverdue    Overdue `json:"erasure_overdue,omitzero"`
	CompactionOverdue Overdue `json:"compaction_overdue,omitzero"`
	// CrowdedStreams counts the led streams with more consumer names in use than they may store. Crowded has some of them.
	CrowdedStreams int      `json:"crowded_streams,omitempty"`
	Crowded        []string `json:"crowded,omitempty"`
	// MetadataFullStreams counts the led streams that may refuse a Kafka commit for its metadata. MetadataFull has some of them.
	MetadataFullStreams int      `json:"metadata_full_streams,omitempty"`
	MetadataFull        []string `json:"metadata_full,omitempty"`
	// LatePublishers counts the publishers that have lost messages to deduplication. Late has some of them.
	LatePublishers int      `json:"late_publishers,omitempty"`
	Late           []string `json:"late,omitempty"`
	// MissingPermissions counts the permissions on streams that paused clients wait for. Paused has some of them.
	MissingPermissions int      `json:"missing_permissions,omitempty"`
	Paused             []string `json:"paused,omitempty"`
	// Notices has the subjects of the problems above.
	Notices []Notice `json:"notices,omitempty"`

	// ShortStreams counts the streams that keep less than the node's definitions.file asks for. Short has some of them.
	ShortStreams int      `json:"short_streams,omitempty"`
	Short        []string `json:"short,omitempty"`

	OAuthKeys    int    `json:"oauth_keys,omitempty"`    // the issuer's keys in use
	OAuthFailure string `json:"oauth_failure,omitempty"` // why their last load failed

	Keys Keys `json:"keys,omitzero"`
	// Bucket is nil unless the node or its cluster has a bucket.
	Bucket *BucketHealth `json:"bucket,omitempty"`

	// GuestPassword means that guest still has its default password. Each node reads that from its own catalog, so
	// the field is not sent between nodes.
	GuestPassword bool `json:"-"`
	// Drained is in the catalog too.
	Drained bool `json:"-"`
	Fenced  bool `json:"-"` // likewise; see catalog.State.Fenced

	peersRemedy string // how to bring back the nodes that the cluster misses; judgeLinks sets it
}

// unready returns why the node serves no clients, or "".
func (h *Health) unready() string {
	var why []string
	for _, c := range nodeConditions {
		if text := c.text(h); c.unready && text != "" {
			why = append(why, text)
		}
	}
	return strings.Join(why, "; ")
}

// Values of Disk.Level and Health.DiskLevel other than ok.
const (
	levelLow   = "low"
	levelAlarm = "alarm"
)
