package catalog

import "github.com/millrace/millrace/segstore/chunk"

// Release 0.10 promised that a compact topic keeps every record. So the cleaner works only on a stream that has the field
// Cleaning, which nothing of that release has: not its commands, snapshots, exports or backups. The field also needs
// Release011, so no node meets a thinned chunk that it can't read.
//
// A stream gets the field when it is created compact or made compact, when it copies a stream that has it, or by
// StartCleaning. It is no config, because Strimzi would delete an unknown one within minutes.

// Cleaned reports whether the cleaner removes the stream's replaced records.
func (s *Stream) Cleaned() bool { return s.Cleaning && s.IsCompact() }

// KeepsAllRecords reports whether the stream is compact, but waits for StartCleaning.
func (s *Stream) KeepsAllRecords() bool { return s.IsCompact() && !s.Cleaning }

// Cleans reports whether a new topic with these configs is cleaned. One that is made while a node still runs release 0.10
// keeps all records, because that node may have accepted it.
func (s *State) Cleans(k KafkaConfigs) bool { return k.Cleanup != "" && s.Agreed() >= Release011 }

// StartCleaning lets the cleaner work on compact streams that keep all records. It changes all its streams, or none.
type StartCleaning struct {
	Streams []chunk.Incarnation `json:"streams"`
}

func (*StartCleaning) kind() string { return "kafka.clean" }

func (c *StartCleaning) apply(e *edit) []Outcome {
	before := *e
	for _, incarnation := range c.Streams {
		if r := e.startCleaning(incarnation); r != nil {
			*e = before
			return singleResult(r)
		}
	}
	return singleResult(nil)
}

func (e *edit) startCleaning(incarnation chunk.Incarnation) *Refusal {
	s, r := e.modify(incarnation)
	switch {
	case r != nil || s.Cleaned():
		return r
	case !s.IsCompact():
		return refuse(ErrBadArgument, "%q is no partition of a compact topic", s.Name)
	case s.Mirrored():
		return refuse(ErrUnsafe, "%q is a mirror, which is compacted once its source is", s.Name)
	case s.Restoring():
		return refuse(ErrUnsafe, "%q is being restored", s.Name)
	}
	s.Cleaning = true
	return e.putCleaning(s)
}

// putCleaning stores a stream after a user's change that may have started its cleaning.
func (e *edit) putCleaning(s *Stream) *Refusal {
	if r := e.checkNotTiered(s); r != nil {
		return r
	}
	e.putStream(s)
	return nil
}

// cleaning records one entry for each topic.
func (a *auditor) cleaning(c *StartCleaning) {
	recorded := map[AuditEntry]bool{}
	for _, incarnation := range c.Streams {
		old, was := a.before.Incarnation(incarnation)
		now, is := a.after.Incarnation(incarnation)
		if !was || !is || old.Cleaned() == now.Cleaned() {
			continue
		}
		entry := AuditEntry{Class: SettingEvent, Action: "started the compaction of topic", VHost: now.VHost, Name: a.after.TopicName(now)}
		if !recorded[entry] {
			recorded[entry] = true
			a.add(true, entry)
		}
	}
}

// TopicName returns the name by which Kafka's clients know a stream's topic.
func (s *State) TopicName(stream *Stream) string {
	if topic, isPartition := s.numberedOwner(stream.VHost, stream.Name); isPartition {
		return topic
	}
	return stream.Name
}
