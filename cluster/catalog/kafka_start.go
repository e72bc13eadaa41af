package catalog

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// DeleteKafkaRecords raises the starts of partitions, and trims the whole units below them. It changes
// all of them or none. Neither a start nor a trim ever falls.
type DeleteKafkaRecords struct {
	VHost  string          `json:"vhost"`
	Topics []KafkaDeletion `json:"topics"`
}

// KafkaDeletion names the records that go in one topic.
type KafkaDeletion struct {
	Topic      string           `json:"topic"`
	Partitions []KafkaStartMove `json:"partitions"`
}

// KafkaStartMove names the records that go in one partition.
type KafkaStartMove struct {
	Stream chunk.Incarnation `json:"stream"`
	Start  Trim              `json:"start"`
	// Trim ends with a unit, because the bucket ignores a trim inside a chunk. It is zero if no whole unit goes.
	Trim Trim `json:"trim,omitzero"`
}

func (*DeleteKafkaRecords) kind() string { return "kafka.delete-records" }

func (c *DeleteKafkaRecords) apply(e *edit) []Outcome {
	before := *e
	for _, t := range c.Topics {
		for _, p := range t.Partitions {
			if r := p.apply(e, c.VHost); r != nil {
				*e = before
				return singleResult(r)
			}
		}
	}
	return singleResult(nil)
}

func (p KafkaStartMove) apply(e *edit, vhost string) *Refusal {
	s, r := e.modify(p.Stream)
	switch {
	case r != nil:
		return r
	case s.VHost != vhost:
		return refuse(ErrStreamMissing, "incarnation %s", p.Stream)
	case s.Mirrored():
		return refuse(ErrStaleVersion, "%q has been demoted", s.Name)
	case s.Kafka.Cleanup == CleanupCompact:
		return refuse(ErrStaleVersion, "%q has become compact", s.Name)
	case p.Start.Before == 0:
		return refuse(ErrBadArgument, "no message lies before offset 0")
	case p.Trim.Before > p.Start.Before:
		return refuse(ErrBadArgument, "a trim before offset %d would delete more than the start %d", p.Trim.Before, p.Start.Before)
	}
	raises := s.KafkaStart.raise(p.Start)
	if raises && e.Agreed() >= Release011 {
		s.StartsRaised.Kafka = e.at
	}
	if frees := s.Trim.raise(p.Trim); frees || raises {
		e.putStream(s)
	}
	return nil
}

// deletedRecordsAction also identifies the events that a later one replaces, so rewording it needs a new version.
const deletedRecordsAction = "deleted records of topic"

// kafkaDeletion lists the starts of all partitions, because the entry replaces the user's earlier one.
func (a *auditor) kafkaDeletion(vhost string, d KafkaDeletion) {
	changed := slices.ContainsFunc(d.Partitions, func(p KafkaStartMove) bool {
		old, was := a.before.Incarnation(p.Stream)
		now, is := a.after.Incarnation(p.Stream)
		return was && is && old != now
	})
	if !changed {
		return
	}
	var starts []string
	for i, name := range a.after.KafkaTopic(vhost, d.Topic).Streams {
		if s, ok := a.after.Stream(vhost, name); ok && s.KafkaStart.Before > 0 {
			starts = append(starts, fmt.Sprintf("%d:%d", i, s.KafkaStart.Before))
		}
	}
	// Concerns takes a truncated deletion to be about any stream, so the list ends before the bound does.
	shown := min(len(starts), startsShownMax)
	more := when(shown < len(starts), fmt.Sprintf("and %d more", len(starts)-shown))
	a.add(true, AuditEntry{DeletionEvent, deletedRecordsAction, vhost, d.Topic, listed("before partition:offset "+listed(starts[:shown]...), more)})
}

// startsShownMax of the longest starts fit into detailsBytesMax.
const startsShownMax = 18

// replaces reports whether an event takes the place of an earlier one. Kafka Streams deletes records twice a minute
// from each thread, which would soon push out all other deletions.
func (e *Event) replaces(old *Event) bool {
	return old.Action == e.Action && old.Name == e.Name && old.VHost == e.VHost && old.Created == e.Created && old.By.User == e.By.User
}
