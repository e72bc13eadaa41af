package segstore_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/segstore"
)

// evictedScripts write to a segment, a footer and the journal after their last pages were evicted.
// Those pages hold synced bytes, unsynced ones, or some that only the shared log has made durable.
var evictedScripts = []string{
	"easE:as", "easE:a", "eaE:bs", "easaE:r", "easE:r", "eascE:eP", "easE:c", "eafE:as", "easkaE:as", "easE:aEas", "easE:aq",
	"SeasE:as", "SeasE:Ls", "SeasE:r", "FeasE:as", "SeasbsasE:aW",
}

func parseScripts(t *testing.T, texts []string) (scripts []script) {
	for _, text := range texts {
		s, err := parseScript(text)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, idle, err := s.run(nil, 0); idle || err != nil {
			t.Fatalf("script %s has a step that does nothing, or fails: %v", s, err)
		}
		scripts = append(scripts, s)
	}
	return scripts
}

// A last page that is written again loses nothing, whatever a crash or a failure leaves of it.
func TestCrash_lastPageWrittenAgain(t *testing.T) {
	segstore.OnlyComputes(t)
	synctest.Test(t, func(t *testing.T) {
		scripts := parseScripts(t, evictedScripts)
		all, err := walk{statesMax: 16, statesMaxDeep: 1, deepEach: 64, goOnEach: 8, killsEach: 1, rotEach: 8}.walkAll(segstore.Sample(scripts))
		if err != nil {
			t.Fatal(err)
		}
		fmt.Printf("FIGURE crash states with a last page that is written again: %s\n", all)
		if cases := strikeAll(t, scripts); all.states < 500/segstore.SampleEach() || cases < 300/segstore.SampleEach() {
			t.Errorf("only %d states and %d faults", all.states, cases)
		}
	})
}
