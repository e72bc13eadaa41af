package whole

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
)

// kafkaLedger holds what Kafka's clients have sent and were told, and checks K1 and K2.
type kafkaLedger struct {
	mu           sync.Mutex // guards all below
	producers    int
	records      []kafkaRecord // by number, from 1
	acknowledged int
	ends         [firstPartitions]int64  // after the highest offset that a producer was told
	seen         map[partitionOffset]int // the number of the record that a reader has found there
	commits      []kafkaCommit
}

type partitionOffset struct {
	partition int32
	offset    int64
}

func (p partitionOffset) String() string {
	return fmt.Sprintf("offset %d of partition %d", p.offset, p.partition)
}

type kafkaRecord struct {
	producer int
	told     partitionOffset // the offset is negative if the answer to a resent batch had none
}

// kafkaCommit is the acknowledged commit of a group that commits only once.
type kafkaCommit struct {
	group string
	at    partitionOffset
}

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
	l.acknowledged++
	l.ends[at.partition] = max(l.ends[at.partition], at.offset+1)
}

func (l *kafkaLedger) unanswered() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.records) - l.acknowledged
}

// anyEnd returns the place after the acknowledged records of a random partition.
func (l *kafkaLedger) anyEnd() partitionOffset {
	l.mu.Lock()
	defer l.mu.Unlock()
	partition := rand.Int32N(firstPartitions)
	return partitionOffset{partition: partition, offset: l.ends[partition]}
}

func (l *kafkaLedger) addCommit(c kafkaCommit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.commits = append(l.commits, c)
}

func (l *kafkaLedger) allCommits() []kafkaCommit {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.commits)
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
func (l *kafkaLedger) compare(logs []storedLog) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	stored := map[int]bool{}
	for partition, log := range logs {
		last := map[int]int{} // by producer
		for _, e := range log.entries {
			at := partitionOffset{partition: int32(partition), offset: int64(e.offset)}
			if err := l.seeLocked(e.number, at); err != nil {
				return err
			}
			r := l.records[e.number-1]
			wrongOffset := r.told.offset >= 0 && r.told.offset != at.offset
			switch {
			case stored[e.number]:
				return fmt.Errorf("K1: %v has a second copy of record %d", at, e.number)
			case e.number < last[r.producer]:
				return fmt.Errorf("K1: %v has record %d, after record %d of the same producer", at, e.number, last[r.producer])
			case wrongOffset || r.told.partition != at.partition:
				return fmt.Errorf("K1: %v has record %d, but its producer was told %v", at, e.number, r.told)
			}
			stored[e.number] = true
			last[r.producer] = e.number
		}
	}
	for i := range l.records {
		if !stored[i+1] {
			return fmt.Errorf("K1: the logs lack %d of %d acknowledged records, first record %d", len(l.records)-len(stored), len(l.records), i+1)
		}
	}
	return nil
}
