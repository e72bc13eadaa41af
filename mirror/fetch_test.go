package mirror

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/backup"
)

func TestFetch_aStreamWithoutAQuorumDelaysOthersOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		waiting := func(wait time.Duration) *fetcher {
			return &fetcher{slots: make(slots, fetchesAtOnce), send: func(requests []backup.FetchRequest) ([]backup.FetchResult, error) {
				results := make([]backup.FetchResult, len(requests))
				for i, q := range requests {
					if q.Name == "stuck" {
						time.Sleep(wait)
					} else {
						results[i].Status = backup.FetchUnchanged
					}
				}
				return results, nil
			}}
		}
		s := &source{shared: &shared{fetcher: waiting(backup.FetchWait), slowFetcher: waiting(backup.SlowFetchWait)}}
		stuck, healthy := &remoteStream{name: "stuck"}, &remoteStream{name: "healthy"}
		for _, want := range []time.Duration{fetchLinger + backup.FetchWait, fetchLinger} {
			var other sync.WaitGroup
			other.Go(func() {
				if _, err := s.refresh(t.Context(), stuck, backup.FetchRequest{}); !errors.Is(err, errLate) {
					t.Errorf("the stuck stream gets %v", err)
				}
			})
			began := time.Now()
			if _, err := s.fetchResult(t.Context(), healthy, backup.FetchRequest{}); err != nil || time.Since(began) != want {
				t.Errorf("the healthy stream gets %v after %v, want %v", err, time.Since(began), want)
			}
			other.Wait()
		}
	})
}
