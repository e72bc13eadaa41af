package catalog

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func upgradeTo011(w *world) {
	for n := range w.state.Nodes() {
		w.ok(&PutNode{ID: n.ID, Disk: n.Disk, Version: "0.11.0"})
	}
	w.ok(&RaiseVersion{To: Release011})
}

func wantCleaned(t *testing.T, w *world, when string, want bool, streams ...chunk.Incarnation) {
	t.Helper()
	for _, incarnation := range streams {
		if s, _ := w.state.Incarnation(incarnation); s.Cleaned() != want || s.Cleaning != want {
			t.Errorf("%s: %q is cleaned: %v, want %v", when, s.Name, s.Cleaned(), want)
		}
	}
}

func TestCleaning_waitsForAnOperatorAfterTheUpgrade(t *testing.T) {
	table := kafkaConfigs("cleanup.policy=compact,delete", "retention.bytes=5")
	w, streams := kafkaTopicWorld(t, table)
	if w.state.Cleans(table) || w.state.CheckCommand(Command{Body: &StartCleaning{Streams: streams}}) == nil {
		t.Error("cleaning may start while a node runs release 0.10")
	}
	upgradeTo011(w)
	wantCleaned(t, w, "after the upgrade", false, streams...)

	edited := kafkaConfigs("cleanup.policy=compact,delete", "retention.bytes= 7")
	w.ok(&SetKafkaConfigs{VHost: "/", ConfigsFirst: true, Changes: []KafkaConfigsChange{{Streams: streams, From: table, To: edited, Cleaning: true}}})
	wantCleaned(t, w, "after a tool's change", false, streams...)
	if s, _ := w.state.Stream("/", "t-0"); !s.KeepsAllRecords() || s.Retention().MaxLengthBytes != 0 {
		t.Errorf("a topic that keeps all records has the limits %+v", s.Retention())
	}

	w.refused(&StartCleaning{Streams: append(streams, 0xdead)}, ErrStreamMissing)
	wantCleaned(t, w, "after a refusal", false, streams...)
	w.ok(&StartCleaning{Streams: streams})
	wantCleaned(t, w, "after the command", true, streams...)
	s, _ := w.state.Stream("/", "t-0")
	if r := s.Retention(); r.MaxLengthBytes != 7 || !r.BytesFloor {
		t.Errorf("a cleaned topic has the limits %+v", r)
	}
}

func TestCleaning_followsTheCleanupPolicy(t *testing.T) {
	plain := kafkaConfigs("cleanup.policy=delete")
	table := kafkaConfigs("cleanup.policy=compact", "retention.bytes=5")
	w, streams := kafkaTopicWorld(t, plain)
	upgradeTo011(w)
	w.refused(&StartCleaning{Streams: streams}, ErrBadArgument)
	change := func(from, to KafkaConfigs, cleaning bool) {
		w.ok(&SetKafkaConfigs{VHost: "/", ConfigsFirst: true, Changes: []KafkaConfigsChange{{Streams: streams, From: from, To: to, Cleaning: cleaning}}})
	}
	change(plain, table, true)
	wantCleaned(t, w, "once it is compact", true, streams...)
	if s, _ := w.state.Stream("/", "t-0"); s.Retention().MaxLengthBytes != 0 {
		t.Errorf("compact alone has the limits %+v", s.Retention())
	}
	change(table, plain, true)
	wantCleaned(t, w, "once it is not", false, streams...)
	change(plain, table, false)
	wantCleaned(t, w, "after a command of release 0.10", false, streams...)
}
