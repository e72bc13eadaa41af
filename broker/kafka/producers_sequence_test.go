package kafka

import (
	"math"
	"testing"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/wire/kafka"
)

func TestWiden(t *testing.T) {
	const wrap = 1 << 31
	for _, c := range []struct {
		sequence   int32
		next, want uint64
	}{
		{sequence: 0, next: 0, want: 0},
		{sequence: 10, next: 30, want: 10},
		{sequence: 50, next: 30, want: 50},
		{sequence: wrap - 1, next: 0, want: wrap - 1}, // a forgotten producer is ahead, and never a duplicate
		{sequence: 0, next: wrap, want: wrap},
		{sequence: 3, next: wrap - 2, want: wrap + 3},
		{sequence: wrap - 2, next: wrap + 3, want: wrap - 2},
		{sequence: wrap - 2, next: 4*wrap + 3, want: 4*wrap - 2},
	} {
		if got := widen(c.sequence, c.next); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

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
