package whole

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks K2 for full answers, during all faults. The other readers keep up, so their answers rarely fill.

// replay seeks to earlier records through one node.
func (k *kafkaApp) replay(machine int) {
	for ; !k.finishing.Load(); time.Sleep(probeEvery) {
		c, err := k.dial(address(machine, kafkaPort))
		if err != nil {
			continue
		}
		for !k.finishing.Load() && k.replayOnce(c) {
			time.Sleep(rand.N(8 * probeEvery))
		}
		_ = c.Close() // it may have failed already
	}
}

// replayOnce reads on in answers that reach their own limit, or a partition's, after a few records.
func (k *kafkaApp) replayOnce(c *kafkaConn) (answered bool) {
	const answers = 4
	var from []partitionOffset
	for number := range int32(firstPartitions) {
		from = append(from, kafkaPartition(number).at(rand.Int64N(k.ledger.endOf(number)+1)))
	}
	if from[0].offset == 0 {
		return true // the topic may not exist yet
	}
	limits := fetchLimits{wait: probeEvery, bytesMin: 1, bytesMax: 1 + rand.IntN(2000), partitionBytesMax: 1 + rand.IntN(1200)}
	for range answers {
		all, answered := k.tryFetch(c, limits, from...)
		if !answered {
			return false
		}
		for i := range from {
			at := &from[i]
			got := all[at.partition]
			if errors.Is(got.err, kerr.OffsetOutOfRange) {
				k.fail("K4: a replay is told that %v is out of range", at)
			}
			for _, r := range got.records {
				if r.offset != at.offset {
					k.fail("K2: a replay expects %v, and gets offset %d", at, r.offset)
				}
				k.report(k.ledger.see(numberIn(r.value), *at))
				at.offset++
			}
			if len(got.records) > 0 && at.offset < got.end {
				k.events.add("full answers in a replay", 1)
			}
		}
	}
	return true
}

// try sends a request in any version. Only a malformed answer is a violation, because a fault may end the connection.
func (k *kafkaApp) try(c *kafkaConn, q kmsg.Request) (_ kmsg.Response, answered bool) {
	a, err := c.request(drawVersion(q))
	if errors.Is(err, errBadAnswer) {
		k.fail("K14: for %s, %v", kmsg.NameForKey(q.Key()), err)
	}
	return a, err == nil
}

func (k *kafkaApp) tryFetch(c *kafkaConn, limits fetchLimits, from ...partitionOffset) (_ map[topicPartition]fetchedPartition, answered bool) {
	q := limits.request(from...)
	a, answered := k.try(c, q)
	if !answered {
		return nil, false
	}
	all, err := readFetched(q, a.(*kmsg.FetchResponse), k.packs)
	if err != nil {
		k.fail("K2: %v", err)
	}
	for _, got := range all {
		k.events.add("fetches inside a batch", min(got.skipped, 1))
		k.events.add("fetches of compressed batches", min(got.compressed, 1))
	}
	return all, err == nil
}
