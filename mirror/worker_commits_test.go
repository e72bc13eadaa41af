package mirror

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/replication"
)

func unanswered(m *memory, sizes ...int) (q commits, finish []func(error)) {
	for _, bytes := range sizes {
		c, f := m.beginCommit(bytes)
		q = append(q, c)
		finish = append(finish, f)
	}
	return q, finish
}

func TestCommits_boundWhatANodeIsAhead(t *testing.T) {
	const quarter = aheadBytes / 4
	for name, c := range map[string]struct {
		own             []int
		others, answers int
	}{
		"small batches do not wait":                 {own: []int{quarter, quarter, quarter}},
		"the limit waits for the oldest":            {own: []int{quarter, 2 * quarter, quarter}, answers: 1},
		"other streams count":                       {own: []int{quarter, quarter, quarter}, others: 2 * quarter, answers: 2},
		"the newest batch never waits for capacity": {own: []int{1, 2 * aheadBytes}, answers: 1},
		"a stream does not wait for others":         {own: []int{1, 1, 1}, others: aheadBytes, answers: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var m memory
				unanswered(&m, c.others)
				q, finish := unanswered(&m, c.own...)
				result, answers := make(chan error, 1), 0
				go func() { result <- q.awaitCapacity(t.Context(), &m) }()
				for synctest.Wait(); len(result) == 0; synctest.Wait() {
					finish[answers](nil)
					answers++
				}
				if err := <-result; err != nil || answers != c.answers || len(q) != len(c.own)-answers {
					t.Errorf("got %v after %d answers with %d batches left, want nil after %d", err, answers, len(q), c.answers)
				}
			})
		})
	}
}

func TestCommits_reportTheOldestFailure(t *testing.T) {
	var m memory
	q, finish := unanswered(&m, 1, 2, 3)
	for i, err := range []error{nil, replication.ErrBacklog, replication.ErrMirrorBatch} {
		finish[i](err)
	}
	if err := q.awaitAll(t.Context()); !errors.Is(err, replication.ErrBacklog) || m.uncommitted.Load() != 0 {
		t.Errorf("got %v with %d uncommitted bytes, want the second batch's failure and none", err, m.uncommitted.Load())
	}
}

func TestCommits_reportAFailureAlthoughThereIsCapacity(t *testing.T) {
	var m memory
	q, finish := unanswered(&m, 1, 1, 1)
	finish[0](nil)
	finish[1](replication.ErrBacklog)
	if err := q.awaitCapacity(t.Context(), &m); !errors.Is(err, replication.ErrBacklog) {
		t.Errorf("got %v, want the second batch's failure", err)
	}
}

func TestCommits_awaitAllIncludesTheNewest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, finish := unanswered(new(memory), 1, 1)
		finish[0](nil)
		if err := q.awaitAll(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}
