package pipeline

import (
	"testing"
	"time"
)

const (
	// stallMax is how soon the pipeline must go on beside a broken link.
	stallMax = 15 * time.Second
	// brokenFor outlasts the timeouts after which a node gives its clients up.
	brokenFor = 15 * time.Second
)

// Each link of three nodes breaks in turn, while both of its ends lead streams. The test checks a
// time, so it runs alone.
func TestPipeline_brokenLinks(t *testing.T) {
	s := startScenario(t, 3)
	nodes := s.site.cluster.Nodes
	for i, a := range nodes {
		b := nodes[(i+1)%len(nodes)]
		s.site.lead(a, invoices, partitions[0])
		s.site.lead(b, partitions[1])
		s.flow()
		metaLeader := s.site.cluster.MetaLeader()
		s.site.network.CutBoth(a, b)
		var longest time.Duration
		for began := time.Now(); time.Since(began) < brokenFor; {
			longest = max(longest, s.flow())
		}
		t.Logf("FIGURE pipeline without the link %s-%s, metadata led by %s: longest stall %.1f s", a.Name, b.Name, metaLeader.Name, longest.Seconds())
		if longest > stallMax {
			t.Errorf("the pipeline has stalled for more than %v", stallMax)
		}
		s.site.network.Heal()
	}
	s.finishWithoutExits()
}

// No program is stopped for a switch. The operator only points their address at the other site.
func TestPipeline_switchAndBack(t *testing.T) {
	t.Parallel()
	s := startScenario(t, 3)
	home := s.site
	for _, next := range []*site{s.newStandby(3), home} {
		next.follow(s.site, "--replace")
		s.flow()
		began := time.Now()
		next.Run("mirror switch", feed)
		s.moveTo(next)
		s.flow()
		t.Logf("FIGURE pipeline: goes on %.1f s after a switch has begun", time.Since(began).Seconds())
	}
	s.finishWithoutExits()
}

func (s *scenario) finishWithoutExits() {
	s.t.Helper()
	if exits := s.finish().Exits; exits > 0 {
		s.t.Errorf("programs have ended %d times", exits)
	}
}
