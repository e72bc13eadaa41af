package tracking

import (
	"iter"
	"maps"
)

// These are the bytes that a publisher takes in memory besides its name: its entry with its slot in
// the map, and its short id. Both allow for unused capacity. A Kafka producer also has its batches.
const (
	publisherOverhead = 144
	shortIDOverhead   = 32
	batchesOverhead   = 80
)

// publisherMemory estimates the bytes that stream publishers' names take. A short id keeps its name until the
// segment ends, even if the cap has evicted the publisher.
func (s *State) publisherMemory() int64 {
	t := s.publishers.stream
	shorts := len(s.shorts.refs) - s.shorts.kafka
	names := t.refBytes
	if t.len() >= s.caps.Publishers {
		names += shorts * (names / t.len())
	}
	return int64(names+s.owners.refBytes) + int64(t.len()+s.owners.len())*publisherOverhead + int64(shorts)*shortIDOverhead
}

// kafkaMemory is publisherMemory for Kafka's producers.
func (s *State) kafkaMemory() int64 {
	producers := int64(s.publishers.kafka.len())
	shorts := int64(s.shorts.kafka)
	return max(producers, shorts)*int64(len(kafkaProducerForm)) + producers*(publisherOverhead+batchesOverhead) + shorts*shortIDOverhead
}

// IdlePublishers returns the stream publishers that are neither connected nor among the last keep to write or to claim a name.
func (s *State) IdlePublishers(keep int, connected func(name string) bool) map[string]bool {
	idle := map[string]bool{}
	markOlder(idle, s.publishers.stream, keep)
	markOlder(idle, s.owners, keep)
	maps.DeleteFunc(idle, func(name string, older bool) bool { return !older || connected(name) })
	return idle
}

// IdleKafkaProducers is IdlePublishers for Kafka's producers.
func (s *State) IdleKafkaProducers(keep int, connected func(name string) bool) map[string]bool {
	idle := map[string]bool{}
	markOlder(idle, s.publishers.kafka, keep)
	maps.DeleteFunc(idle, func(name string, older bool) bool { return !older || connected(name) })
	return idle
}

// markOlder marks the names before a table's newest keep, unless an earlier table had them among its newest.
func markOlder[V any](older map[string]bool, t *table[V], keep int) {
	left := t.len()
	for e := t.front(); e != nil; e = t.after(e) {
		if _, seen := older[e.ref]; !seen || left <= keep {
			older[e.ref] = left > keep
		}
		left--
	}
}

// SequencesAtRisk yields the connected publishers whose sequences the cap would evict to admit a number of new names.
func (s *State) SequencesAtRisk(names int, connected func(name string) bool) iter.Seq[string] {
	return atRisk(s.publishers.stream, s.caps.Publishers-names, connected)
}

// KafkaSequencesAtRisk is SequencesAtRisk for Kafka's producers, which have a cap of their own.
func (s *State) KafkaSequencesAtRisk(names int, connected func(name string) bool) iter.Seq[string] {
	return atRisk(s.publishers.kafka, s.caps.kafkaProducers()-names, connected)
}

// OwnersAtRisk is SequencesAtRisk for the owners of publisher names.
func (s *State) OwnersAtRisk(names int, connected func(name string) bool) iter.Seq[string] {
	return atRisk(s.owners, s.caps.Publishers-names, connected)
}

// atRisk assumes that the caller rewrites each name, so that the next one is evicted in its place.
func atRisk[V any](t *table[V], keep int, connected func(string) bool) iter.Seq[string] {
	return func(yield func(string) bool) {
		excess := t.len() - keep
		for e := t.front(); e != nil && excess > 0; e = t.after(e) {
			if !connected(e.ref) {
				excess--
			} else if !yield(e.ref) {
				return
			}
		}
	}
}
