package whole

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// kafkaLedger holds what Kafka's clients have sent and were told, and checks K1 and K2.
type kafkaLedger struct {
	mu        sync.Mutex // guards all below
	producers int
	records   []kafkaRecord           // by number, from 1
	answered  int                     // the records that are acknowledged or given up
	ends      [firstPartitions]int64  // of kafkaTopic, after the highest offset that a producer was told
	seen      map[partitionOffset]int // the number of the record that a reader has found there
	// commits has the groups that commit only once, and the starts that a new partition has for a group.
	commits    []*commitLog
	committers []*commitLog // of the groups that keep committing through one node
	// warned has the time at which each producer last learned that the cluster lacks some of its records.
	warned map[int]time.Time
}

type topicPartition struct {
	topic  string
	number int32
}

func (p topicPartition) String() string { return fmt.Sprintf("partition %d of %s", p.number, p.topic) }

func (p topicPartition) at(offset int64) partitionOffset {
	return partitionOffset{partition: p, offset: offset}
}

// kafkaPartition returns a partition of kafkaTopic.
func kafkaPartition(number int32) topicPartition {
	return topicPartition{topic: kafkaTopic, number: number}
}

type partitionOffset struct {
	partition topicPartition
	offset    int64
}

func (p partitionOffset) String() string {
	return fmt.Sprintf("offset %d of %v", p.offset, p.partition)
}

type kafkaRecord struct {
	producer     int
	told         partitionOffset // the offset is negative if the answer to a resent batch had none
	acknowledged time.Time       // or zero
	lost         bool            // in a disaster, within the rules
	// inDoubt means that it had no answer during a disaster. Its producer may then send it again under a new epoch,
	// or be told no offset.
	inDoubt bool
	fate    recordFate
}

// recordFate says how often the log must have a record.
type recordFate int

const (
	storedOnce  recordFate = iota
	mayRepeat              // its producer is not idempotent, so each attempt may leave a copy
	mayBeStored            // its producer has given it up
	neverStored            // it has the sequences of other records
)

func (l *kafkaLedger) addProducer() (producer int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.producers++
	return l.producers
}

func (l *kafkaLedger) addRecord(producer int) (number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records = append(l.records, kafkaRecord{producer: producer})
	return len(l.records)
}

func (l *kafkaLedger) acknowledge(number int, at partitionOffset) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records[number-1].told = at
	l.records[number-1].acknowledged = time.Now()
	l.answered++
	if p := at.partition; p.topic == kafkaTopic && p.number < firstPartitions {
		l.ends[p.number] = max(l.ends[p.number], at.offset+1)
	}
}

func (l *kafkaLedger) allowCopies(number int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records[number-1].fate = mayRepeat
}

func (l *kafkaLedger) giveUp(number int, fate recordFate) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records[number-1].fate = fate
	l.answered++
}

// succeedsSince tells whether a producer has had a record acknowledged after t.
func (l *kafkaLedger) succeedsSince(t time.Time, producer int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.records, func(r kafkaRecord) bool { return r.producer == producer && r.acknowledged.After(t) })
}

func (l *kafkaLedger) unanswered() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.records) - l.answered
}

// movesSince tells whether a partition has acknowledged a record after t.
func (l *kafkaLedger) movesSince(t time.Time, p topicPartition) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.records, func(r kafkaRecord) bool { return r.told.partition == p && r.acknowledged.After(t) })
}

// anyEnd returns the place after the acknowledged records of one of the first partitions.
func (l *kafkaLedger) anyEnd() partitionOffset {
	number := rand.Int32N(firstPartitions)
	return kafkaPartition(number).at(l.endOf(number))
}

func (l *kafkaLedger) endOf(partition int32) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ends[partition]
}

func (l *kafkaLedger) addCommit(c *commitLog) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commits = append(l.commits, c)
}

func (l *kafkaLedger) addCommitter(c *commitLog) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.committers = append(l.committers, c)
}

func (l *kafkaLedger) allCommits() []*commitLog {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Concat(l.commits, l.committers)
}

// anyCommitLog returns the last of commits or one of committers, or nil if there is none.
func (l *kafkaLedger) anyCommitLog() *commitLog {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case len(l.commits) > 0 && rand.IntN(4) == 0:
		return l.commits[len(l.commits)-1]
	case len(l.committers) > 0:
		return l.committers[rand.IntN(len(l.committers))]
	}
	return nil
}

// see notes which record a reader has found at a place.
func (l *kafkaLedger) see(number int, at partitionOffset) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seeLocked(number, at)
}

func (l *kafkaLedger) seeLocked(number int, at partitionOffset) error {
	if number < 1 || number > len(l.records) {
		return fmt.Errorf("K2: %v has a record that nobody has sent", at)
	}
	if other, found := l.seen[at]; found && other != number {
		return fmt.Errorf("K2: %v has record %d for one reader, and %d for another", at, other, number)
	}
	if l.seen == nil {
		l.seen = map[partitionOffset]int{}
	}
	l.seen[at] = number
	return nil
}

// compare judges the partitions' logs, once all records are acknowledged.
func (l *kafkaLedger) compare(logs kafkaLogs) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	stored := map[int]bool{}
	for partition, log := range logs {
		last := map[int]int{} // by producer
		for _, e := range log.entries {
			at := partition.at(int64(e.offset))
			if err := l.seeLocked(e.number, at); err != nil {
				return err
			}
			r := l.records[e.number-1]
			switch {
			case r.fate == neverStored:
				return fmt.Errorf("K10: %v has record %d, whose sequences belong to other records", at, e.number)
			case r.fate == mayRepeat && r.told != at: // only the acknowledged copy counts
				continue
			case r.fate == mayBeStored && !stored[e.number]: // it may arrive after the records of a later epoch
				stored[e.number] = true
				continue
			case r.inDoubt && r.fate == storedOnce:
			case stored[e.number]:
				return fmt.Errorf("K1: %v has a second copy of record %d", at, e.number)
			case e.number < last[r.producer]:
				return fmt.Errorf("K1: %v has record %d, after record %d of the same producer", at, e.number, last[r.producer])
			case r.told != at:
				return fmt.Errorf("K1: %v has record %d, but its producer was told %v", at, e.number, r.told)
			}
			stored[e.number] = true
			last[r.producer] = e.number
		}
	}
	var missing []int
	for i, r := range l.records {
		if givenUp := r.fate == mayBeStored || r.fate == neverStored; !stored[i+1] && !r.lost && !givenUp {
			missing = append(missing, i+1)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("K1: the logs lack %d of %d acknowledged records, first record %d", len(missing), len(l.records), missing[0])
	}
	return nil
}

// acceptLoss gives up the newest records of each log, unless they were acknowledged by a time. compare judges the others.
func (l *kafkaLedger) acceptLoss(logs kafkaLogs, saved time.Time) (lost int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	type source struct {
		producer  int
		partition topicPartition
	}
	last := map[source]int{}
	for partition, log := range logs {
		for _, e := range log.entries {
			if e.number >= 1 && e.number <= len(l.records) {
				last[source{producer: l.records[e.number-1].producer, partition: partition}] = e.number
			}
		}
	}
	for i := range l.records {
		r := &l.records[i]
		isNewest := i+1 > last[source{producer: r.producer, partition: r.told.partition}]
		switch {
		case r.acknowledged.IsZero():
			r.inDoubt = true
		case isNewest && !r.lost && r.acknowledged.After(saved):
			r.lost = true
			lost++
		}
	}
	return lost
}

func (l *kafkaLedger) warn(producer int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.warned == nil {
		l.warned = map[int]time.Time{}
	}
	l.warned[producer] = time.Now()
}

// untold fails if a producer has gone on after a loss without hearing of it.
func (l *kafkaLedger) untold() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, r := range l.records {
		if r.lost && l.warned[r.producer].Before(r.acknowledged) {
			return fmt.Errorf("K8: a recovery has lost record %d at %v, and its producer goes on without an error", i+1, r.told)
		}
	}
	return nil
}
