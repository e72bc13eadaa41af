package whole

import "testing"

func TestCommitLog_acceptsTheLastAcknowledgedCommitOrAnOpenAttempt(t *testing.T) {
	l := newCommitLog("group", kafkaPartition(0), noPosition)
	l.attempt(groupPosition{offset: 1, metadata: "acknowledged"})
	l.acknowledge()
	l.attempt(groupPosition{offset: 2, metadata: "unanswered"})
	l.attempt(groupPosition{offset: 3})
	l.noteArrival()
	l.attempt(groupPosition{offset: 4, metadata: "last"})
	l.acknowledge()
	l.attempt(groupPosition{offset: 5})
	l.noteArrival()
	judge := l.beginFetch()
	l.attempt(groupPosition{offset: 6, metadata: "meanwhile"})
	l.acknowledge()
	for got, isRight := range map[groupPosition]bool{
		noPosition:                            false,
		{offset: 1, metadata: "acknowledged"}: false,
		{offset: 2, metadata: "unanswered"}:   true,
		{offset: 3}:                           false,
		{offset: 4, metadata: "last"}:         true,
		{offset: 4}:                           false,
		{offset: 5}:                           true,
		{offset: 5, metadata: "last"}:         false,
		{offset: 6, metadata: "meanwhile"}:    true,
	} {
		if err := judge(got); (err == nil) != isRight {
			t.Errorf("%v gives %v", got, err)
		}
	}
}
