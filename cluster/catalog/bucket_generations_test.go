package catalog

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// savedTopic returns the first partition of a saved topic whose parts end at offset 20, and a function that makes its steps.
func savedTopic(t *testing.T, configs KafkaConfigs) (*world, []chunk.Incarnation, func(StoreStep) Body) {
	w, streams := kafkaTopicWorld(t, configs)
	upgradeTo011(w)
	w.ok(&StartBucket{"u", "c"})
	w.ok(&RecordLease{BucketRef{"c", 0}, Lease{1, 1}})
	w.ok(&HoldLease{Ref: BucketRef{"c", 1}, IntervalMillis: 1})
	w.ok(&SaveStreams{"c", streams})
	step := func(x StoreStep) Body {
		x.Stream = streams[0]
		x.Epoch = w.get("t-0").Epoch
		return &StoreStreams{[]StoreStep{x}}
	}
	w.ok(step(StoreStep{Parts: NewParts{Next: 20, Totals: Totals{Messages: 20}}, RestorePoint: SavedRestorePoint{Epoch: 2, ClockMillis: 1}}))
	return w, streams, step
}

func TestGeneration_switch(t *testing.T) {
	w, streams, step := savedTopic(t, kafkaConfigs("cleanup.policy=compact"))
	w.ok(&NoteBucketDamage{Stream: streams[0], Since: 2, Damage: BucketDamage{Fault: "lost", Next: 9}})
	second := Generation{Epoch: 2, ClockMillis: 5}
	whole := StoreStep{
		Switch: true, Generation: second, Thinning: Thinning{Clean: 20, Horizon: 20},
		Parts: NewParts{Next: 22, Totals: Totals{Messages: 4}}, RestorePoint: SavedRestorePoint{Epoch: 2, ClockMillis: 6},
	}
	for _, spoil := range []func(*StoreStep){
		func(s *StoreStep) { s.Parts.Next = 19 },
		func(s *StoreStep) { s.Parts.From = 1 },
		func(s *StoreStep) { s.RestorePoint = SavedRestorePoint{} },
		func(s *StoreStep) { s.Switch = false },
	} {
		spoilt := whole
		spoil(&spoilt)
		w.refused(step(spoilt), ErrStaleVersion)
	}
	w.ok(step(whole))
	w.refused(step(whole), ErrStaleVersion)
	w.refused(step(StoreStep{Parts: NewParts{From: 20, Next: 30}}), ErrStaleVersion)
	w.refused(&NoteBucketDamage{Stream: streams[0], Since: 2, Damage: BucketDamage{Fault: "of the first"}}, ErrStaleVersion)
	s := w.get("t-0")
	if got := s.Stored; got.Generation != second || got.Size().Messages != 4 || got.Damaged != nil || *s.HorizonMax() != 22 {
		t.Errorf("after the switch: %+v", got)
	}
	w.ok(&ResumeStream{Stream: streams[0], Epoch: 2, Next: 22, Stored: Stored{Since: 3}})
	if got := w.get("t-0").Stored; got.Generation != second || got.Thinning != whole.Thinning {
		t.Errorf("after a resume: %+v", got)
	}
}

func TestTiered_isNotCleaned(t *testing.T) {
	table := kafkaConfigs("cleanup.policy=compact")
	plain := kafkaConfigs("cleanup.policy=delete")
	w, streams, step := savedTopic(t, table)
	change := func(from, to KafkaConfigs) Body {
		return &SetKafkaConfigs{VHost: "/", ConfigsFirst: true, Changes: []KafkaConfigsChange{{Streams: streams, From: from, To: to, Cleaning: true}}}
	}
	w.ok(step(StoreStep{Evicted: new(true)}))
	if s := w.get("t-0"); s.StaysOnDisk() || *s.HorizonMax() != 0 {
		t.Errorf("a tiered topic that keeps all records: %+v", s)
	}
	w.refused(&StartCleaning{Streams: streams}, ErrUnsafe)
	w.ok(change(table, plain))
	w.refused(change(plain, table), ErrUnsafe)

	w.ok(step(StoreStep{Evicted: new(false)}))
	w.ok(change(plain, table))
	w.ok(change(table, plain))
	if !w.get("t-0").StaysOnDisk() {
		t.Error("a stream whose replicas may be thinned can be tiered")
	}
}
