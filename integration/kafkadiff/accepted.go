package kafkadiff

// Patterns that several rows share.
const (
	offset       = `\d+`
	aboutGroups  = "JoinGroup|SyncGroup|Heartbeat|LeaveGroup|DescribeGroups|OffsetCommit|OffsetFetch|OffsetDelete|DeleteGroups"
	setsConfigs  = "CreateTopics|AlterConfigs|IncrementalAlterConfigs"
	showsConfigs = "CreateTopics|DescribeConfigs"
	aConfig      = `(topic|resource)\S+ name\S+ `
)

// noted matches a step of a call with one of some notes.
func noted(call, notes string) string { return call + ` [^{]*\((` + notes + `)[:)]` }

// accepted lists the differences that are deliberate, or that a release has promised. Every other difference is a
// fault. `make docs` writes the table into docs/reference/kafka-differences.md.
var accepted = []row{
	// Requests
	{
		title: "calls", kafka: "serves more calls and versions, and lists its features", millrace: "announces [what it serves](kafka.md#what-is-served)",
		reason: "Clients choose from that list.",
		matches: []match{
			{step: "ApiVersions", path: `(call|name)\S+ listed`, millrace: absent},
			{step: "ApiVersions", path: `call\S+ (Min|Max)Version|FinalizedFeaturesEpoch`},
		},
	},
	{
		title: "transactions", kafka: "has them", millrace: "answers `TRANSACTIONAL_ID_AUTHORIZATION_FAILED`, also for any coordinator that is not a group's",
		reason: "Clients take that code as final, and show it.",
		matches: []match{
			{step: noted("(Produce|InitProducerID)", "a transaction"), path: code, kafka: `[1-9]\d*`, millrace: "53"},
			{step: `FindCoordinator .*CoordinatorType:`, path: code, kafka: "15|42", millrace: "53"},
		},
	},
	{
		title: "leader epochs", kafka: "reports them, keeps a commit's, and refuses a request with an unknown one", millrace: "reports −1, and ignores those in requests",
		reason: "Clients use them to detect a truncated log, but no reader gets a record before a majority has it.",
		matches: []match{
			{path: "LeaderEpoch", kafka: "0", millrace: "-1"},
			{step: noted("(Fetch|ListOffsets)", "a leader epoch"), path: code, kafka: "75"},
		},
	},
	{
		title: "authorized operations", kafka: "lists them on request", millrace: "leaves them unset",
		reason:  "It has [permissions](kafka.md#logins-and-permissions) instead of ACLs.",
		matches: []match{{path: "(Cluster)?AuthorizedOperations", kafka: `\d+`, millrace: "-2147483648"}},
	},
	{
		title: "mechanisms", kafka: "offers those of `sasl.enabled.mechanisms`", millrace: "always offers `PLAIN` and both of SCRAM",
		reason:  "SCRAM works only for the users who have [keys](kafka-logins.md#scram).",
		matches: []match{{path: "SupportedMechanisms", kafka: `\[PLAIN\]`, millrace: `\[PLAIN SCRAM-SHA-256 SCRAM-SHA-512\]`}},
	},
	{
		title: "a user twice in one change of SCRAM keys", kafka: "reports the first entry's flaw, if it has one", millrace: "always answers `DUPLICATE_RESOURCE`",
		reason:  "Both change nothing.",
		matches: []match{{step: "AlterUserSCRAMCredentials", path: code, kafka: "33|91|93", millrace: "92"}},
	},
	{
		title: "a login out of order", kafka: "may answer `ILLEGAL_SASL_STATE`", millrace: "closes the connection, and logs why",
		reason:  "No library sends that.",
		matches: []match{{step: noted(".*", "a second handshake|no token|no handshake"), path: outcome, kafka: absent, millrace: "closed"}},
	},
	{
		title: "a name twice in one request", kafka: "refuses both entries, or merges them", millrace: "answers each entry, but describes a name only once",
		reason: "Each answer is true, and libraries don't repeat names.",
		matches: []match{
			{step: noted("CreateTopics", "a name twice"), path: code, kafka: "42", millrace: "0", diverges: true},
			{step: "DeleteTopics", path: code, kafka: "42", millrace: "0", when: repeatsName, diverges: true},
			{step: noted("ListOffsets", "a partition twice"), path: code, kafka: "42", when: repeatsName},
			{step: noted("Produce", "a partition twice"), path: `again\S+ listed`, kafka: absent, diverges: true},
			{step: "Fetch|OffsetFetch|OffsetCommit", path: `again\S+ listed`, kafka: absent, when: repeatsName},
			{step: "OffsetDelete", path: `again\S+ listed`, kafka: absent, when: allOf(isOnKafka3, repeatsName)},
			{step: "DescribeConfigs|DescribeGroups", path: `again\S+ listed`, millrace: absent, when: repeatsName},
		},
	},
	{
		title: "harmless flaws of a batch", kafka: "refuses a base offset, and zstd before version 7", millrace: "stores the batch",
		reason: "Its records are clear all the same.",
		matches: []match{
			{step: noted("Produce", "a base offset"), path: code, kafka: "87", millrace: "0", diverges: true},
			{step: noted("Produce", "zstd in any version"), path: code, kafka: "76", millrace: "0", diverges: true},
		},
	},
	{
		title: "fields without effect", kafka: "checks the name of the client's software, the assignor in SyncGroup, and the former id in InitProducerId; it refuses an empty transactional id, and a new topic's config without a value", millrace: "ignores them",
		reason: "They change nothing here.",
		matches: []match{
			{step: `ApiVersions 3 {(ClientSoftwareName:"a\\x20b" )?ClientSoftwareVersion`, path: code, kafka: "42", millrace: "0"},
			{step: `SyncGroup 5 .*Group:"p\d+\.[gh]".*(ProtocolType:"connect"|Protocol:"custom")`, path: code, kafka: "23", millrace: "0"},
			{step: noted("InitProducerID", "an empty transactional id|an id without an epoch"), path: code, kafka: "42", millrace: "0"},
			{step: "CreateTopics", path: code, kafka: "40", millrace: "0", when: sets(`[^=]*`), diverges: true},
		},
	},
	{
		title: "an unknown type of resource", kafka: "fails the whole DescribeConfigs", millrace: "fails only that resource",
		reason:  "The other answers are true.",
		matches: []match{{step: `DescribeConfigs .*[\[ ]{(ResourceName|ConfigNames)`, path: code, kafka: "42", millrace: "0|3|17"}},
	},
	{
		title: "a request that both refuse", kafka: "reports the flaw that it finds first, and has no code for some", millrace: "may report another flaw of it, and fills the fields beside the error differently",
		reason: "Either code is true.",
		matches: []match{
			{step: noted("Produce", "an unknown codec|the wrong codec|a gap in its offsets|too (high|low) a count"), path: code, kafka: "-1|2", millrace: "87"},
			{step: noted("Produce", "a truncated batch"), path: code, kafka: "87", millrace: "2"},
			{step: "Produce", path: "LogStartOffset", kafka: "-1", millrace: "0", when: besideError},
			{step: "ConsumerGroupHeartbeat", path: "MemberEpoch", kafka: "0", when: besideError},
			{step: "JoinGroup", path: "Protocol", kafka: "null", millrace: `""`, when: besideError},
			{step: noted("Metadata", "by id"), path: "Brokers listed|ClusterID|ControllerID|TopicID"},
			{step: "ListOffsets", path: code, kafka: "35", millrace: "3"},
			{step: "OffsetCommit", path: code, kafka: "22", millrace: "25"},
			{step: "OffsetCommit .*…4097B…", path: code, kafka: "3|22|25", millrace: "12"},
			{step: noted("OffsetCommit", "a generation without a member") + ".* Generation:1 ", path: code, kafka: "3", millrace: "25"},
			{step: "DescribeConfigs|AlterConfigs|IncrementalAlterConfigs", path: code, kafka: "17", millrace: "3"},
			{step: "AlterConfigs|IncrementalAlterConfigs", path: `topic\(""\) ` + code, kafka: "42", millrace: "3"},
			{step: noted("AlterConfigs", "a broker"), path: `resource\(""\) ` + code, kafka: "40", millrace: "44"},
			{step: noted("IncrementalAlterConfigs", "an unknown operation"), path: code, kafka: "-1", millrace: "42"},
			{step: "DescribeConfigs", path: `resource\S+ (again\S+ )?` + code, kafka: "-1", millrace: "42"},
		},
	},

	// Topics
	{
		title: "a partition's name", kafka: "takes `orders-0` for a topic like any other", millrace: "answers `INVALID_TOPIC_EXCEPTION` while `orders` has that partition",
		reason: "The partition is a stream of [that name](kafka.md#topics).",
		matches: []match{
			{step: "CreateTopics|DeleteTopics", path: `topic\("[^"]*-0"\) ` + code, kafka: "0|3|36", millrace: "17", diverges: true},
			{step: "Metadata|DescribeConfigs", path: `topic\("[^"]*-0"\) ` + code, kafka: "3", millrace: "17"},
		},
	},
	{
		title: "`a.b` beside `a_b`", kafka: "refuses the second topic", millrace: "creates it",
		reason:  "Their metrics don't collide.",
		matches: []match{{step: noted("CreateTopics", "a name with an underscore"), path: code, kafka: "17", millrace: "0", diverges: true}},
	},
	{
		title: "deleting a topic by its id", kafka: "deletes it, or answers `UNKNOWN_TOPIC_ID`", millrace: "answers `INVALID_REQUEST`",
		reason: "An id is a hash of the name, so it can't tell a recreated topic from its predecessor.",
		matches: []match{
			{step: noted("DeleteTopics", "by id"), path: code, kafka: "100", millrace: "42"},
			{step: noted("DeleteTopics", "by id") + ".*Topic:", path: `topic\S+ listed`, diverges: true},
		},
	},
	{
		title: "groups in new partitions", kafka: "leaves it to `auto.offset.reset` where a group begins", millrace: "gives each group of the topic the offset 0 there",
		reason:  "With `latest`, a group would skip the records that arrive before it finds the partition.",
		matches: []match{{step: "OffsetFetch", path: "Offset", kafka: "-1", millrace: "0", when: isInAddedPartition, diverges: true}},
	},
	{
		title: "placing replicas", kafka: "takes an assignment of replicas", millrace: "refuses it",
		reason: "It places replicas itself.",
		matches: []match{
			{step: noted("(CreateTopics|CreatePartitions)", "a placement"), path: code, kafka: "0", millrace: "39", diverges: true},
			{step: "AlterPartitionAssignments", path: code, kafka: "0", millrace: "38"},
		},
	},
	{
		title: "configs that promise more", kafka: "takes them", millrace: "answers `INVALID_CONFIG` for [those that it would not honour](kafka.md#topics): limits on timestamps or decompressed size, dead letters, remote storage, and a `min.insync.replicas` above the majority",
		reason: "It promises nothing that it doesn't do.",
		matches: []match{{step: setsConfigs, path: code, kafka: "0", millrace: "40", diverges: true, when: sets(
			`(errors.deadletterqueue.group|remote.storage).enable=(?i:true)|` +
				`message.timestamp.*.max.ms=[ +]*\d{1,10} *|max.decompressed.message.bytes=[ +]*\d{1,9} *|min.insync.replicas=[ +0]*([2-9]|\d\d+) *`,
		)}},
	},
	{
		title: "configs of another release", kafka: "knows only those of its own release", millrace: "takes and lists those of Kafka 3 and of Kafka 4",
		reason: "Tools copy configs from both.",
		matches: []match{
			{step: setsConfigs, path: code, kafka: "40", millrace: "0", when: setsConfigOfOtherRelease, diverges: true},
			{step: showsConfigs, path: aConfig + "listed", kafka: absent, when: isConfigOfOtherRelease},
		},
	},
	{
		title: "a config's text", kafka: "shows its own form, such as `7` for `007`", millrace: "shows the text as it was written",
		reason:  "Tools compare the strings.",
		matches: []match{{step: showsConfigs, path: aConfig + "Value", when: isSameValueAsWritten}},
	},
	{
		title: "`segment.bytes`", kafka: "has a lower bound and 32 bits, and applies a change", millrace: "takes any size from 1 B to 3 GB; it only remembers a change, and shows the size in force once the config is deleted",
		reason: "It is the stream's own argument, which is fixed.",
		matches: []match{
			{step: setsConfigs, path: code, kafka: "40", millrace: "0", when: sets(`segment.bytes=(\+?0*[1-9]\d{0,3}|2147483648)`), diverges: true},
			{step: "DescribeConfigs", path: `name\("segment.bytes"\) Value`, kafka: `"1073741824"`, when: allOf(isUndeclared, wasWritten)},
		},
	},
	{
		title: "defaults", kafka: "keeps records for 7 days, in segments of 1 GiB, and tombstones for a day", millrace: "keeps records without a limit, in segments of 500 MB, and tombstones for 7 days",
		reason: "All ports share a stream's defaults, and a consumer or a standby may rest over a weekend.",
		matches: []match{
			{step: showsConfigs, path: `name\("retention.ms"\) Value`, kafka: `"604800000"`, millrace: `"-1"`, when: isUndeclared},
			{step: showsConfigs, path: `name\("segment.bytes"\) Value`, kafka: `"1073741824"`, millrace: `"500000000"`, when: isUndeclared},
			{step: showsConfigs, path: `name\("delete.retention.ms"\) Value`, kafka: `"86400000"`, millrace: `"604800000"`, when: isUndeclared},
		},
	},
	{
		title: "the details of a config", kafka: "lists its synonyms, and says whether a default comes from the broker's settings", millrace: "lists no synonyms, and calls each such value a default",
		reason: "Its settings have other names.",
		matches: []match{
			{step: "DescribeConfigs", path: aConfig + `name\S+ (again\S+ )?listed`, millrace: absent},
			{step: showsConfigs, path: aConfig + "Source", kafka: "3|4", millrace: "5"},
			{step: "DescribeConfigs 0", path: aConfig + "IsDefault", kafka: "false"}, // Kafka 3.9 never sets it
		},
	},
	{
		title: "a broker's configs", kafka: "describes all configs and loggers, and can change many", millrace: "describes six read-only configs, and answers a change with `POLICY_VIOLATION`",
		reason: "A node has [its own settings](settings.md).",
		matches: []match{
			{step: "DescribeConfigs", path: `resource\S+ name\S+ listed`, millrace: absent, when: isOtherBrokerConfig},
			{step: "DescribeConfigs", path: `resource\(""\) name\S+ listed`, kafka: absent},
			{step: "DescribeConfigs", path: `resource\S+ name\S+ ReadOnly`, kafka: "false", millrace: "true"},
			{step: "DescribeConfigs .*ResourceType:8", path: `resource\S+ (again\S+ )?` + code, kafka: "0", millrace: "42"},
			{step: noted("(Incremental)?AlterConfigs", "a broker"), path: `resource\S+ ` + code, kafka: "0", millrace: "44"},
		},
	},
	{
		title: "sizes", kafka: "reports the bytes of a partition's batches, and of the disk", millrace: "reports the bytes of a partition's files, with their stored offsets, and −1 for the disk",
		reason: "It has its own format, and the disk's size needs the tag `monitoring`.",
		matches: []match{
			{step: "DescribeLogDirs", path: "Size", kafka: offset, millrace: `[1-9]\d*`},
			{step: "DescribeLogDirs", path: "TotalBytes|UsableBytes", kafka: "valid", millrace: "-1"},
		},
	},

	// Records
	{
		title: "large batches", kafka: "refuses one above 1 MB by default", millrace: "has [its own limits](limits.md#kafka-clients), and reports them as `max.message.bytes`",
		reason: "All ports share the limit of a message.",
		matches: []match{
			{step: noted("Produce", "a large record"), path: code, kafka: "10", millrace: "0", diverges: true},
			{step: showsConfigs, path: `name\("(max.message|message.max).bytes"\) Value`, kafka: `"1048588"`, millrace: `"16777216"`, when: isUndeclared},
		},
	},
	{
		title: "odd batches", kafka: "takes a producer id without an epoch, and an uncompressed batch with a gap in its offsets; 3.9 also takes the messages of Kafka 0.10", millrace: "refuses them",
		reason: "Current libraries send none of them.",
		matches: []match{
			{step: "Produce [0-2] ", path: code, kafka: "0", millrace: "35", diverges: true},
			{step: noted("Produce", "a gap in its offsets|no epoch"), path: code, kafka: "0", millrace: "87", diverges: true},
		},
	},
	{
		title: "timestamps", kafka: "refuses one that is an hour ahead, and keeps a missing one as −1", millrace: "takes any, and gives a record without one the time of storing",
		reason: "Retention never uses them, and messages of other ports have none.",
		matches: []match{
			{step: noted("Produce", "a future timestamp"), path: code, kafka: "32", millrace: "0", diverges: true},
			{step: showsConfigs, path: `name\("message.timestamp.after.max.ms"\) Value`, kafka: `"3600000"`, millrace: `"9223372036854775807"`, when: isUndeclared},
			{step: "Fetch", path: "timestamp", kafka: "-1", millrace: storingTime},
		},
	},
	{
		title: "the highest timestamp", kafka: "may find it in a record that DeleteRecords has deleted", millrace: "finds it among the remaining records",
		reason:  "No reader can start at a deleted record.",
		matches: []match{{step: "ListOffsets 7 .*Timestamp:-3", path: "Offset|Timestamp", when: isBeforeLogStart}},
	},
	{
		title: "a new producer above sequence 0", kafka: "stores its batch", millrace: "answers `UNKNOWN_PRODUCER_ID`; most clients begin a new epoch, but [some keep failing](kafka.md#producing)",
		reason:  "An earlier batch may still be on its way, and would then be lost as a duplicate.",
		matches: []match{{step: noted("Produce", "a first sequence above 0"), path: code, kafka: "0", millrace: "59", diverges: true}},
	},
	{
		title: "a resent batch", kafka: "reports its timestamp as the time of appending", millrace: "reports −1, as for its first copy",
		reason:  "The topic's timestamps are the producer's.",
		matches: []match{{step: "Produce", path: "LogAppendTime", kafka: offset, millrace: "-1"}},
	},

	// Offsets and groups
	{
		title: "a group's id", kafka: "may be empty, or longer than 255 bytes", millrace: "answers `INVALID_GROUP_ID`",
		reason:  "The id is a consumer name.",
		matches: []match{{step: aboutGroups, path: `group\("(|[^"]*…256B…[^"]*)"\) (\S+ )*` + code, millrace: "24", diverges: true}},
	},
	{
		title: "negative commits", kafka: "stores any number, so −1 reads back as no offset", millrace: "takes −2 for the first offset, and deletes the offset at −1; it drops their metadata, and refuses lower ones",
		reason: "KafkaJS means that by −2, and the other ports need a real offset.",
		matches: []match{
			{step: "OffsetFetch", path: "Offset", kafka: "-2", when: isLogStart, diverges: true},
			{step: "OffsetFetch", path: "listed", millrace: absent, when: hasOnlyMinusOne},
			{step: "OffsetFetch", path: "Metadata", kafka: `"note"`, millrace: `""`, when: followsNegativeCommit},
			{step: "OffsetCommit .*Offset:-3 ", path: code, kafka: "0", millrace: "1", diverges: true},
		},
	},
	{
		title: "a group at offset 0", kafka: "still reports 0 when that record is deleted", millrace: "reports the partition's first offset, without the commit's metadata",
		reason: "It stores that commit as a start at the first record. Out of range, a group with `latest` would skip the remaining records.",
		matches: []match{
			{step: "OffsetFetch", path: "Offset", kafka: "0", when: isLogStart},
			{step: "OffsetFetch", path: "Metadata", kafka: `"note"`, millrace: `""`, when: hasLostOffsetZero},
		},
	},
	{
		title: "a partition twice in a commit", kafka: "checks the metadata of each entry", millrace: "checks only the last entry, and answers all with its code",
		reason:  "Only that one is stored.",
		matches: []match{{step: noted("OffsetCommit", "a partition twice") + ".*…4097B…", path: code, kafka: "0|12", millrace: "0|12", diverges: true}},
	},
	{
		title: "a member's commit", kafka: "stores it if the generation is the group's, and refuses it for a missing partition", millrace: "stores it if the member holds the partition, and otherwise drops it without an error",
		reason: "Members join one by one, so a generation doesn't tell who has a partition. After an error, many applications would join again for ever.",
		matches: []match{
			{step: "OffsetCommit [0-9] by m", path: code, kafka: "22", millrace: "0|1|3|12", diverges: true},
			{step: "OffsetCommit [0-9] by ", path: `topic\("[^"]*missing"\) \S+ ` + code, kafka: "3", millrace: "0"},
			{step: "OffsetFetch", path: "Offset|Metadata", when: isUnchangedByNonHolder, diverges: true},
		},
	},
	{
		title: "a commit without a member, in generation 0", kafka: "refuses it", millrace: "takes it for a tool's, like one in generation −1",
		reason:  "No member has that generation, and existing programs may leave the field unset.",
		matches: []match{{step: noted("OffsetCommit", "a generation without a member") + ` {Group:\S+ (RetentionTimeMillis|Topics)`, path: code, kafka: "22|25|69", millrace: "0|1|12", diverges: true}},
	},
	{
		title: "a SyncGroup of another generation", kafka: "answers `ILLEGAL_GENERATION`", millrace: "answers `REBALANCE_IN_PROGRESS`",
		reason:  "Clients join again after both, and the member still holds its partitions.",
		matches: []match{{step: "SyncGroup .* Generation:", path: code, kafka: "22", millrace: "27"}},
	},
	{
		title: "a topic that is created again", kafka: "lets the members go on at their old positions", millrace: "[removes them](kafka.md#failures), so that they start anew",
		reason:  "They would skip the new topic's first records.",
		matches: []match{{step: noted("Heartbeat", "its topic is new"), path: code, kafka: "0", millrace: "25", diverges: true}},
	},
	{
		title: "described members", kafka: "shows each member's whole id, metadata and assignment", millrace: "shows a part of the id, and only a consumer's partitions and the topics that exist",
		reason: "With the whole id, another client could commit for the member. Other metadata may hold anything.",
		matches: []match{
			{step: "DescribeGroups|ConsumerGroupDescribe", path: "MemberID", kafka: `"?m\d+"?`, millrace: "another id"},
			{step: "DescribeGroups", path: "ProtocolMetadata", kafka: `".*\.b,.*missing"`, millrace: `".*\.a,.*\.b"`},
			{step: "DescribeGroups", path: "ProtocolMetadata|MemberAssignment", millrace: `""`, when: isOfAnotherType},
		},
	},
	{
		title: "heartbeats of the consumer protocol", kafka: "asks for one every 5 s, and repeats the member's id", millrace: "asks for one every 2 s, and answers the id as null",
		reason: "A rebalance takes one interval. librdkafka would misread an id that stands beside a large epoch.",
		matches: []match{
			{step: "ConsumerGroupHeartbeat", path: "HeartbeatIntervalMillis", kafka: "5000|0", millrace: "2000"},
			{step: "ConsumerGroupHeartbeat", path: "MemberID", millrace: "null"},
		},
	},
	{
		title: "an unknown member or epoch", kafka: "answers `UNKNOWN_MEMBER_ID` or `GROUP_ID_NOT_FOUND`, and a commit also `STALE_MEMBER_EPOCH`", millrace: "answers a heartbeat of the consumer protocol with `FENCED_MEMBER_EPOCH`, and a commit with `UNKNOWN_MEMBER_ID`",
		reason: "Only at the first do all clients join again. After a stale epoch, they would repeat a void commit under the new one.",
		matches: []match{
			{step: noted("ConsumerGroupHeartbeat", "an unknown member"), path: code, kafka: "25|69", millrace: "110"},
			{step: "OffsetCommit 9", path: code, kafka: "69", millrace: "25"},
			{step: noted("OffsetCommit", "a later epoch"), path: code, kafka: "113", millrace: "25"},
		},
	},
	{
		title: "a static member's repeated join", kafka: "answers `UNRELEASED_INSTANCE_ID`, even under the same member id", millrace: "lets that member begin anew",
		reason:  "Its client may have missed the first answer.",
		matches: []match{{step: "ConsumerGroupHeartbeat .*InstanceID:", path: code, kafka: "111", millrace: "0", when: hasJoinedBefore}},
	},
	{
		title: "DescribeGroups in the consumer protocol", kafka: "calls such a group dead", millrace: "describes it",
		reason:  "Older lag monitors then work.",
		matches: []match{{step: noted("DescribeGroups", "the consumer protocol"), path: `State|Protocol|ProtocolType|member\S+ listed`, kafka: `"Dead"|""|absent`}},
	},
	{
		title: "a group's leader", kafka: "lets a member compute the assignment, for any assignor and protocol type", millrace: "[assigns the partitions itself](kafka.md#assignment) for the usual assignors, and refuses a consumer whose topics it can't read from the join",
		reason: "Stream consumers share the group, and a member needs a permission for its topics.",
		matches: []match{
			{step: "JoinGroup", path: "LeaderID", kafka: `""`, millrace: "another id"},
			{step: noted("JoinGroup", "a malformed subscription"), path: code, kafka: "0", millrace: "23", diverges: true},
		},
	},
	{
		title: "different assignors", kafka: "refuses a member that shares none with the group", millrace: "lets it in",
		reason:  "Its assignment suits all known assignors.",
		matches: []match{{step: noted("JoinGroup", "another assignor"), path: code, kafka: "23", millrace: "0", diverges: true}},
	},
	{
		title: "stopped groups", kafka: "remembers one without offsets for a while, and gives one that never had a member no protocol type", millrace: "knows a stopped group only by its offsets, and calls it a group of consumers",
		reason: "A stopped group is nothing but a consumer name in its streams.",
		matches: []match{
			{step: "ListGroups", path: "listed", millrace: absent, when: hasNoOffsets},
			{step: "DeleteGroups|OffsetDelete", path: `group\S+ ` + code, kafka: "0", millrace: "69", when: hasNoOffsets},
			{step: "DescribeGroups", path: "State", kafka: `"Empty"`, millrace: `"Dead"`, when: hasNoOffsets},
			{step: "DescribeGroups", path: "ProtocolType", kafka: `"consumer"|"connect"`, millrace: `""`, when: hasNoOffsets},
			{step: "ListGroups|DescribeGroups", path: "ProtocolType", kafka: `""`, millrace: `"consumer"`},
		},
	},
}
