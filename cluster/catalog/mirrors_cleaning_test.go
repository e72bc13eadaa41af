package catalog

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func TestCleanMirrors(t *testing.T) {
	w, promotions := wholeWorld(t)
	stream := w.get("a").Incarnation
	want := func(when string, want chunk.Offset) {
		t.Helper()
		got := chunk.OffsetMax
		if limit := w.get("a").HorizonMax(); limit != nil {
			got = *limit
		}
		if got != want {
			t.Errorf("%s: the cleaner stops at %d, want %d", when, got, want)
		}
	}
	allow := func(before chunk.Offset) {
		w.ok(&CleanMirrors{Mirrors: []CleanMirror{{0xdead, 1}, {stream, before}}})
	}
	w.ok(&FollowSource{Stream: stream, Kafka: new(kafkaConfigs("cleanup.policy=compact")), Cleaning: new(true)})
	want("at first", 0)
	allow(20)
	allow(10)
	want("after two readings", 20)
	w.ok(&FollowSource{Stream: stream, Kafka: new(kafkaConfigs("cleanup.policy=compact", "delete.retention.ms=1"))})
	want("with other configs", 0)
	w.ok(promotions[0])
	allow(30)
	want("after the promotion", chunk.OffsetMax)
	w.ok(&ChangeMirror{Stream: stream, Step: MirrorDemote})
	want("after a demotion", chunk.OffsetMax)
	w.ok(&ChangeMirror{Stream: stream, Step: MirrorAttach, Feed: "f"})
	want("after a fail-back", 0)
	allow(40)
	w.ok(&DeleteFeed{Name: "f"})
	want("without a feed", 40)
}
