package clients

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// These are KEYS and WINDOW of kafka-streams/Program.java.
const (
	streamsKeys   = 12
	streamsWindow = 10 * time.Second
)

// A streamsTally counts numbers, and has the bit number/streamsKeys set for each of them.
type streamsTally struct {
	count int
	seen  []byte
}

func parseStreamsTally(text string) (tally streamsTally, err error) {
	count, seen, _ := strings.Cut(text, " ")
	if tally.count, err = strconv.Atoi(count); err != nil {
		return tally, err
	}
	tally.seen, err = hex.DecodeString(seen)
	return tally, err
}

func (tally streamsTally) has(number int) bool {
	bit := number / streamsKeys
	return bit/8 < len(tally.seen) && tally.seen[bit/8]&(1<<(bit%8)) != 0
}

// streamsTotals follows totalsTopic, whose keys are REMAINDER for the table and REMAINDER@START for a window.
type streamsTotals struct {
	stop func()

	mu     sync.Mutex
	latest map[string]streamsTally
}

func followStreamsTotals(t *testing.T, addrs []string) *streamsTotals {
	client := dialAsKafkaGuest(t, addrs, kgo.ConsumeTopics(totalsTopic), kgo.FetchMaxWait(time.Second))
	ctx, cancel := context.WithCancel(t.Context())
	var reading sync.WaitGroup
	totals := &streamsTotals{latest: map[string]streamsTally{}, stop: func() { cancel(); reading.Wait() }}
	reading.Go(func() {
		for ctx.Err() == nil {
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { totals.note(t, r) })
		}
	})
	t.Cleanup(totals.stop)
	return totals
}

func (s *streamsTotals) note(t *testing.T, r *kgo.Record) {
	tally, err := parseStreamsTally(string(r.Value))
	if err != nil {
		t.Errorf("K2: %s has the value %q: %v", totalsTopic, r.Value, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest[string(r.Key)] = tally
}

// cover fails unless each order is in the latest tally of its remainder, and in that of its window.
func (s *streamsTotals) cover(orders countedLog) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	missing := map[string]int{}
	for number, copies := range orders {
		remainder := fmt.Sprint(number % streamsKeys)
		window := fmt.Sprint(remainder, "@", copies[0].at.Truncate(streamsWindow).UnixMilli())
		for _, key := range []string{remainder, window} {
			if !s.latest[key].has(number) {
				missing[key]++
			}
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("K3: of %d records, the tallies lack %v", len(orders), missing)
	}
	return nil
}

// counts sums the latest tallies.
func (s *streamsTotals) counts() (table, windows int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, tally := range s.latest {
		if strings.Contains(key, "@") {
			windows += tally.count
		} else {
			table += tally.count
		}
	}
	return table, windows
}
