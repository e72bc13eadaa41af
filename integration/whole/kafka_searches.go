package whole

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks K21 for kafkaTopic. Each record's timestamp follows from its number. So a search is noted whenever a
// node answers one, and judged later, when the logs are known.

// recordMillis rises with the number, but out of order. The first records lie hours before the virtual clock's start,
// and the later ones days after it. A few lie far behind their neighbours, or somewhat ahead.
func recordMillis(number int) int64 {
	random := rand.New(rand.NewPCG(uint64(number), 0))
	steps := int64(number) - 300 + random.Int64N(40)
	switch random.IntN(50) {
	case 0:
		steps -= random.Int64N(100_000)
	case 1:
		steps += random.Int64N(200)
	}
	return firstMoment.UnixMilli() + steps*time.Minute.Milliseconds()
}

// answeredSearch is what a node has said.
type answeredSearch struct {
	end    partitionOffset // all earlier records were acknowledged before the request
	millis int64
	found  listedOffset
}

type searchLog struct {
	mu      sync.Mutex // guards answers
	answers []answeredSearch
}

func (l *searchLog) add(s answeredSearch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answers = append(l.answers, s)
}

func (l *searchLog) take() (answers []answeredSearch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	answers, l.answers = l.answers, nil
	return answers
}

func (l *kafkaLedger) anyRecordMillis() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return recordMillis(1 + rand.IntN(len(l.records)+50))
}

// probeSearch asks for a record's own timestamp, or for the next millisecond.
func (k *kafkaApp) probeSearch(ctx context.Context, node kmsg.Requestor, end partitionOffset) bool {
	millis := k.ledger.anyRecordMillis() + rand.Int64N(2)
	q := kmsg.NewListOffsetsRequest()
	q.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: kafkaTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: end.partition.number, Timestamp: millis}}}}
	answer, err := q.RequestWith(ctx, node)
	if err != nil || answer.Topics[0].Partitions[0].ErrorCode != 0 {
		return false
	}
	got := answer.Topics[0].Partitions[0]
	k.searches.add(answeredSearch{end: end, millis: millis, found: listedOffset{offset: got.Offset, millis: got.Timestamp}})
	return true
}

// searchAtRest searches each partition while no records arrive, and returns all searches that await their check.
func (w *world) searchAtRest() []answeredSearch {
	const each = 8
	k := w.kafka
	c := k.open()
	defer c.Close()
	for _, p := range k.partitionsOf(kafkaTopic) {
		for range each {
			w.demand("K21", func() string {
				return unless(k.probeSearch(context.Background(), c, p.at(math.MaxInt64)), fmt.Sprint("no search of ", p, " is answered"))
			})
		}
	}
	if k.disasters.Load() > 0 {
		k.events.add("searches after a restore", 1)
	}
	return k.searches.take()
}

func checkSearches(searches []answeredSearch, logs kafkaLogs) error {
	for _, s := range searches {
		entries := logs[s.end.partition].entries
		want := listedOffset{offset: -1, millis: -1}
		if i := slices.IndexFunc(entries, func(e entry) bool { return recordMillis(e.number) >= s.millis }); i >= 0 {
			want = listedOffset{offset: int64(entries[i].offset), millis: recordMillis(entries[i].number)}
		}
		cameLater := s.found.offset == -1 && want.offset >= s.end.offset
		if s.found != want && !cameLater {
			return fmt.Errorf("K21: a search of %v for the time %d finds offset %d with the time %d, and not offset %d with %d",
				s.end.partition, s.millis, s.found.offset, s.found.millis, want.offset, want.millis)
		}
	}
	return nil
}
