package whole

import "testing"

// deleteFirstNames deletes the publisher names without a prefix from the output.
func (s *relaySite) deleteFirstNames() {
	s.command("tracking delete out app::in-0 --kind writer --yes", "tracking delete out app::in-1 --kind writer --yes")
}

func TestRelay_takesADeletedNameForNoLoss(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		s.relayAll(100)
		s.options.Prefix = "v2"
		s.relayAll(100)
		s.deleteFirstNames()
		s.restoreAll()
		if calls := s.relayAll(100); calls != 100 {
			s.fail("W2: a restore that has lost nothing has made %d calls for 100 inputs", calls)
		}
		if !s.said.has("level=WARN", "assumes that the name was deleted") {
			s.fail("W3: the relay has not named the results that it can't check")
		}
	})
}

// The output is restored under a running worker, whose prefix has no result yet. If the worker stored its first ones
// now, an earlier name that has lost all its results would look like a deleted one.
func TestRelay_hidesNoLossBehindItsFirstResults(t *testing.T) {
	for name, kept := range map[string]int{"some": 20, "all": 0} {
		t.Run(name, func(t *testing.T) {
			runRelayTest(t, "n1", func(s *relaySite) {
				if kept > 0 {
					s.relayAll(kept)
				}
				s.command("backup early")
				s.relayAll(20)
				s.options.Prefix = "v2"
				w := s.startWorker()
				s.expectExact()
				s.command("super delete out --yes", "restore early --only out")
				s.publish(40)
				s.expectUnsafe(w, "has lost results of an earlier prefix")

				s.giveUp(kept+1, kept+20)
				s.options.AcceptEarlierLoss = true
				s.relayAll(0)
			})
		})
	}
}

func TestRelay_storesItsFirstResultsAfterALosslessRestore(t *testing.T) {
	runRelayTest(t, "n1", func(s *relaySite) {
		s.relayAll(20)
		s.options.Prefix = "v2"
		w := s.startWorker()
		s.expectExact()
		s.command("backup b", "super delete out --yes", "restore b --only out")
		s.publish(40)
		s.expectExact()
		s.stopWorker(w)
		if s.said.has("level=WARN", "has lost confirmed messages") {
			s.fail("the relay has warned of a loss")
		}
	})
}
