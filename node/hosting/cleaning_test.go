package hosting

import (
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/plan"
)

func TestCleaning(t *testing.T) {
	configs, err := catalog.NewKafkaConfigs(map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "60000"})
	if err != nil {
		t.Fatal(err)
	}
	s := &catalog.Stream{Kafka: configs}
	if c := cleaning(s); c != (plan.CleanerConfig{}) {
		t.Errorf("a topic that keeps all records gets %+v", c)
	}
	s.Cleaning = true
	const week = 7 * 24 * 3600 * 1000
	if c := cleaning(s); c != (plan.CleanerConfig{On: true, UnitMillis: week, LagMaxMillis: 60000, TombstoneMillis: week, DirtyRatio: 0.5}) {
		t.Errorf("a cleaned topic gets %+v", c)
	}
	s.Origin.ID = "a backup"
	if !cleaning(s).Paused {
		t.Error("rounds run during a restore")
	}
	s.Stored = catalog.Stored{Since: 1, Next: 7}
	if limit := cleaning(s).HorizonMax; limit == nil || *limit != 7 {
		t.Error("a horizon may pass what the bucket has")
	}
}
