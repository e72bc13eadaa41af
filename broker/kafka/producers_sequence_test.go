package kafka

import (
	"math"
	"testing"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/wire/kafka"
)

func TestResends_keepGapErrorsForRealGaps(t *testing.T) {
	type batch struct {
		sequence int32
		result   error
		want     int16
	}
	for name, batches := range map[string][]batch{
		"a real gap":                {{0, nil, 0}, {20, errSequenceGap, 45}},
		"behind a failure":          {{10, route.ErrUnavailable, 6}, {20, errSequenceGap, 6}, {30, errSequenceGap, 6}, {10, nil, 0}, {30, errSequenceGap, 45}},
		"behind a first timeout":    {{0, errTimedOut, 7}, {10, errUnknownProducer, 6}, {0, errDuplicate, 46}},
		"behind several failures":   {{10, errTimedOut, 7}, {20, errSequenceGap, 6}, {10, errTimedOut, 7}, {20, errSequenceGap, 6}},
		"behind an abandoned batch": {{10, errUnknownTopic, 3}, {20, errSequenceGap, 6}, {30, errSequenceGap, 6}, {20, errSequenceGap, 45}},
		"across the wrap":           {{math.MaxInt32, errTimedOut, 7}, {4, errSequenceGap, 6}},
		"behind a final refusal":    {{10, kafka.ErrTooLarge, 10}, {20, errSequenceGap, 45}},
		"forgotten in the meantime": {{10, route.ErrUnavailable, 6}, {10, errUnknownProducer, 59}},
	} {
		owed := resends{}
		_ = owed.review(producerKey{id: 2}, 0, errTimedOut)
		for i, b := range batches {
			if got := codeOf(owed.review(producerKey{id: 1}, b.sequence, b.result), notLeaderOrFollower); got != b.want {
				t.Errorf("%s: batch %d gets %d, want %d", name, i, got, b.want)
			}
		}
	}
}
