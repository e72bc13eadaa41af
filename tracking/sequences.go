package tracking

import "iter"

// sequences holds the last sequence of each publisher name, in two tables with a cap each.
//
// A stream publisher keeps its name for years, and may be away for a month. A Kafka producer takes a new name at each
// start, and never returns to an old one. Under one cap, a job that starts every second would evict all stream
// publishers within a day. Evicting Kafka's names first is not enough either: where stream publishers fill the cap,
// a Kafka producer would lose its sequence with each batch.
//
// The name alone chooses the table. So all replicas and mirrors evict the same names, and the leader writes nothing for
// that. Snapshots and checkpoints hold both tables as one list.
type sequences struct {
	stream, kafka *table[publisher]
}

func newSequences() sequences {
	return sequences{stream: newTable[publisher](), kafka: newTable[publisher]()}
}

func tableOf[Name string | []byte](s sequences, name Name) *table[publisher] {
	if hasKafkaForm(name) {
		return s.kafka
	}
	return s.stream
}

func (s sequences) len() int      { return s.stream.len() + s.kafka.len() }
func (s sequences) refBytes() int { return s.stream.refBytes + s.kafka.refBytes }

func (s sequences) find(name []byte) *entry[publisher]  { return tableOf(s, name).find(name) }
func (s sequences) named(name string) *entry[publisher] { return tableOf(s, name).byRef[name] }

// all yields the entries of both tables, merged in key order.
func (s sequences) all() iter.Seq[*entry[publisher]] {
	return func(yield func(*entry[publisher]) bool) {
		k := s.kafka.front()
		for e := s.stream.front(); e != nil; e = s.stream.after(e) {
			for ; k != nil && k.before(e); k = s.kafka.after(k) {
				if !yield(k) {
					return
				}
			}
			if !yield(e) {
				return
			}
		}
		for k != nil && yield(k) {
			k = s.kafka.after(k)
		}
	}
}

// ordered returns an error unless the newly added e sorts last in both tables.
func (s sequences) ordered(e *entry[publisher]) error {
	for _, last := range []*entry[publisher]{s.stream.back(), s.kafka.back()} {
		if last != nil && e.before(last) {
			return malformed("%q out of order", e.ref)
		}
	}
	return nil
}
