package wire

// Millrace's additions to the protocol. Clients that don't ask for them get RabbitMQ's answers.
const (
	// PropertyExtensions is a peer property. A client sets it to "true" if it knows these additions.
	// A broker that offers them answers with the same property.
	PropertyExtensions = "millrace.extensions"
	// PropertyClaims is a peer property. A broker sets it to "true" if it knows ClaimPublisher.
	PropertyClaims = "millrace.claims"
	// StoredAtStart takes the place of an offset in StoreOffset and QueryOffsetResponse. It means that
	// the consumer begins at offset 0, and has finished no message.
	StoredAtStart uint64 = 0xFFFF_FFFF_5A45_524F

	// StatTimeline identifies a stream's history. A consumer's position is valid wherever the stream has
	// the same timeline, also on another site after a planned switch.
	StatTimeline = "timeline"
	// StatForked is 1 if the timeline began with a restore, a recovery or a forced promotion, and not
	// with an empty stream.
	StatForked = "forked"
	// StatGapEnd is the end of the last offset gap that such an event has left, if any. The other statistics show
	// a gap only once a message follows it.
	StatGapEnd = "gap_end"
	// PropertyTimeline is a property of Subscribe, with a StatTimeline in decimal. The broker refuses the
	// subscription if the stream has another timeline, and closes the connection when it gets one.
	PropertyTimeline = "millrace.timeline"

	// PropertyAlarms is a peer property. If a client sets it to "true", an alarm refuses its new publishers with
	// one of the next two codes instead of CodePreconditionFailed.
	PropertyAlarms = "millrace.alarms"
	// CodeDiskAlarm means that the stream's leader, or a majority of its nodes, is short of disk space.
	CodeDiskAlarm ResponseCode = 0x4D41
	// CodeAlarm is any other alarm, or one of which the node knows only that the leader has it.
	CodeAlarm ResponseCode = 0x4D42

	// PropertyMember is a property of a single active consumer's Subscribe. Its value, of at most 64 bytes, is the same
	// on all partitions and through reconnects. Each partition sorts its members by it.
	PropertyMember = "millrace.member"
	// PropertyMemberJoins goes with it, and counts the member's subscriptions to the stream in decimal. A higher count
	// replaces the same user's earlier subscription at once, so the client must have stopped reading from that.
	PropertyMemberJoins = "millrace.member-joins"

	// PropertyUnlessGroup is a property of Subscribe, with a consumer name. The broker answers CodeGroupActive if a
	// consumer group of that name has members on the stream, or another library's consumer reads it under that name.
	PropertyUnlessGroup = "millrace.unless-group"
	// CodeGroupActive answers only a Subscribe with PropertyUnlessGroup.
	CodeGroupActive ResponseCode = 0x4D43

	// PropertyExpressions is a peer property. A broker sets it to "true" if a filter value may be an expression.
	PropertyExpressions = "millrace.expressions"
	// PropertyCoalesce is a property of Subscribe. "true" asks the broker to send small chunks as one, and "false" forbids it.
	PropertyCoalesce = "millrace.coalesce"
)
