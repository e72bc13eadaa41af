package catalog

import "math"

// In release 0.10 a policy beats a topic's configs, and since then the configs win. That order is a field of each stream,
// and not a rule of the program, for two reasons. ChangePolicies refuses by the limits in force, so nodes of both releases
// must compute them alike. And a copy that lacks the field must keep its meaning: a config of one hour that a policy of
// 30 days has hidden would otherwise delete a month of records.
//
// All streams of a cluster have the same order. RaiseVersion converts them, and InOrder converts a copy.

// ConfigsFirst reports whether the limits in a topic's configs beat a policy in this cluster.
func (s *State) ConfigsFirst() bool { return s.Agreed() >= Release011 }

// configuredLimits names the limits that the topic's configs give, even as -1, and that beat a policy.
func (s *Stream) configuredLimits() LimitSet {
	if !s.ConfigsFirst {
		return LimitSet{}
	}
	_, hasBytes := s.Kafka.rawValue("retention.bytes")
	_, hasAge := s.Kafka.rawValue("retention.ms")
	_, hasCleanup := s.Kafka.rawValue("cleanup.policy")
	liftsBoth := hasCleanup && s.Kafka.HasEmptyCleanup()
	return LimitSet{MaxLengthBytes: hasBytes || liftsBoth, MaxAge: hasAge || liftsBoth}
}

// InOrder returns the stream with another ConfigsFirst. Where a limit would fall, the old one is set on the stream. Its
// policies must govern it already.
func (s *Stream) InOrder(configsFirst bool) *Stream {
	converted := *s
	converted.ConfigsFirst = configsFirst
	if keep := s.KeepingLimitsIn(configsFirst); keep != (RetentionChange{}) {
		return converted.With(keep)
	}
	return &converted
}

// KeepingLimitsIn returns the change that sets each limit which another ConfigsFirst would lower.
func (s *Stream) KeepingLimitsIn(configsFirst bool) RetentionChange {
	converted := *s
	converted.ConfigsFirst = configsFirst
	return converted.Retention().restoring(s.Retention())
}

// undercutsPolicy reports whether the stream keeps less than it would in the order of release 0.10.
func (s *Stream) undercutsPolicy() bool {
	old := *s
	old.ConfigsFirst = false
	return old.KeepingLimitsIn(s.ConfigsFirst) != RetentionChange{}
}

// restoring returns the change that sets each limit of before which is lower now.
func (r Retention) restoring(before Retention) (c RetentionChange) {
	if lower(r.MaxLengthBytes, before.MaxLengthBytes) {
		c.MaxLengthBytes = new(before.ceiling())
	}
	if lowerAge(r.MaxAge, before.MaxAge) {
		c.MaxAge = &before.MaxAge
	}
	return c
}

// ceiling returns the size limit that keeps as much once it is set on a stream. A set limit is a ceiling, under which a stream
// shrinks to three quarters.
func (r Retention) ceiling() int64 {
	if !r.BytesFloor {
		return r.MaxLengthBytes
	}
	return r.MaxLengthBytes + min(r.MaxLengthBytes/3, math.MaxInt64-r.MaxLengthBytes)
}

// upgradeActor stands in the audit log for the rise of the version.
var upgradeActor = Actor{User: "(upgrade)"}

// putConfigsFirst converts all streams, also those that can still be undeleted. The audit log gets one entry for each topic
// and limit, because one for each partition could push out the others.
func (e *edit) putConfigsFirst() {
	if !e.ConfigsFirst() {
		return
	}
	recorded := map[AuditEntry]bool{}
	convert := func(s *Stream, action string) *Stream {
		converted := s.InOrder(true)
		if converted.setLimits() == s.setLimits() {
			return converted
		}
		entry := AuditEntry{
			Class: SettingEvent, Action: action, VHost: s.VHost, Name: s.Name,
			Details: "set " + pairsText(converted.Setting().Map()) + ", because its shorter Kafka configs now beat a policy",
		}
		if topic, isPartition := e.numberedOwner(s.VHost, s.Name); isPartition {
			entry.Name = topic
		}
		if v, exists := e.VHost(s.VHost); exists && !recorded[entry] {
			recorded[entry] = true
			e.record.add(Event{At: e.at, By: upgradeActor, AuditEntry: entry.Bounded(), Created: v.Created})
		}
		return converted
	}
	for _, s := range e.streams.all() {
		if !s.ConfigsFirst {
			e.putStream(convert(s, "kept the limits of topic"))
		}
	}
	for _, old := range e.deleted.all() {
		switch d := *old; {
		case d.Stream.ConfigsFirst:
		case d.Orphan: // its virtual host's name may belong to another tenant now, who would read the entry
			d.Stream = d.Stream.InOrder(true)
			e.putDeleted(&d)
		default:
			d.Stream = convert(d.Stream, "kept the limits of deleted stream")
			e.putDeleted(&d)
		}
	}
}
