package kafka

import (
	"math"
	"testing"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/wire/kafka"
)

func TestResends_keepGapErrorsForRealGaps(t *testing.T) {
	type batch struct {
		sequence int32
		result   error
		want     int16
	}
	for name, batches := range map[string][]batch{
		"a real gap":                {{0, nil, 0}, {20, replication.ErrSequenceGap, 45}},
		"behind a failure":          {{10, route.ErrUnavailable, 6}, {20, replication.ErrSequenceGap, 6}, {30, replication.ErrSequenceGap, 6}, {10, nil, 0}, {30, replication.ErrSequenceGap, 45}},
		"behind a first timeout":    {{0, errTimedOut, 7}, {10, replication.ErrProducerUnknown, 6}, {0, errDuplicate, 46}},
		"behind several failures":   {{10, errTimedOut, 7}, {20, replication.ErrSequenceGap, 6}, {10, errTimedOut, 7}, {20, replication.ErrSequenceGap, 6}},
		"behind an abandoned batch": {{10, errUnknownTopic, 3}, {20, replication.ErrSequenceGap, 6}, {30, replication.ErrSequenceGap, 6}, {20, replication.ErrSequenceGap, 45}},
		"across the wrap":           {{math.MaxInt32, errTimedOut, 7}, {4, replication.ErrSequenceGap, 6}},
		"behind a final refusal":    {{10, kafka.ErrTooLarge, 10}, {20, replication.ErrSequenceGap, 45}},
		"forgotten in the meantime": {{10, route.ErrUnavailable, 6}, {10, replication.ErrProducerUnknown, 59}},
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

// The leader's refusals reach the client in Kafka's terms.
func TestCodes_ofTheLeadersRefusals(t *testing.T) {
	for _, row := range []struct {
		err  error
		code int16
		text string
	}{
		{replication.ErrSequenceGap, 45, "the batch does not follow the producer's last one"},
		{replication.ErrSequenceReused, 45, "the producer has used these sequences for other batches"},
		{replication.ErrProducerUnknown, 59, "the partition has no earlier batch of this producer"},
		{replication.ErrReferenceInUse, 47, "the producer has since written to this partition under a later epoch"},
		{replication.ErrBacklog, 6, replication.ErrBacklog.Error()},
	} {
		if code, text := codeOf(row.err, notLeaderOrFollower), *messageOf(row.err); code != row.code || text != row.text {
			t.Errorf("%v gives %d, %q", row.err, code, text)
		}
	}
}
