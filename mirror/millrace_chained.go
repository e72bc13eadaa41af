package mirror

import (
	"fmt"
	"sync"
	"time"
)

// A node asks a Millrace source for its own mirrors at most every upstreamEvery, and spends at most
// one part in upstreamShare of the time on that.
const (
	upstreamEvery = 2 * time.Second
	upstreamShare = 50
)

// sourceMirrors holds those mirrors of a Millrace source that can't copy. A mirror of one of them has all
// that its source has, and is stale all the same.
type sourceMirrors struct {
	mu       sync.Mutex
	troubled map[qualifiedName]Mirror
	asking   bool
	askAt    time.Time
}

// upstreamFailure returns an error if the source's stream is such a mirror. It never waits.
func (s *source) upstreamFailure(name string) error {
	u := &s.upstream
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.asking && time.Now().After(u.askAt) {
		u.asking = true
		go s.askUpstream()
	}
	if m, ok := u.troubled[qualifiedName{s.VHost, name}]; ok {
		return sourceFailed(fmt.Errorf("its stream is a mirror too, and is %s: %.200s", m.State, m.Reason))
	}
	return nil
}

func (s *source) askUpstream() {
	began := time.Now()
	u := &s.upstream
	var report Report
	err := s.getList(s.lasts, Path, &report)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.asking = false
	u.askAt = time.Now().Add(min(max(upstreamEvery, upstreamShare*time.Since(began)), readEvery))
	if err != nil { // the workers notice a source that is down
		return
	}
	u.troubled = map[qualifiedName]Mirror{}
	for _, m := range report.Mirrors {
		if !m.State.Fine() && m.State != Unknown && m.Leader != "" { // a row without a leader is no mirror
			u.troubled[qualifiedName{m.VHost, m.Stream}] = m
		}
	}
}
