package catalog

import "testing"

func TestCompact_retention(t *testing.T) {
	hour := Rule{Name: "p", MaxLengthBytes: 1, MaxAge: "1h"}
	for policy, want := range map[string]struct {
		cleanup Cleanup
		age     string
	}{
		"compact":           {CleanupCompact, ""},
		" compact, compact": {CleanupCompact, ""},
		"compact,delete":    {CleanupCompactDelete, "86400s"},
		"delete , compact":  {CleanupCompactDelete, "86400s"},
	} {
		s := &Stream{
			Arguments: Arguments{MaxLengthBytes: Given(7), MaxAge: "7s"}, Policy: hour, OperatorPolicy: hour,
			Kafka: kafkaConfigs("cleanup.policy="+policy, "retention.bytes=5", "retention.ms=86400000"),
		}
		if r := s.Retention(); !s.IsCompact() || s.Kafka.Cleanup != want.cleanup || r.MaxLengthBytes != 0 || r.MaxAge != want.age {
			t.Errorf("%q is read as %q, with the limits %+v", policy, s.Kafka.Cleanup, r)
		}
		if r := s.With(RetentionChange{MaxAge: new("2D")}).Retention(); r.MaxLengthBytes != 0 || r.MaxAge != "2D" || r.AgeFrom.Kind != BySetting {
			t.Errorf("%q has the limits %+v after an operator has set one", policy, r)
		}
	}
	for _, policy := range []string{"delete", "compacted", "COMPACT"} {
		if k := kafkaConfigs("cleanup.policy="+policy, "retention.bytes=5"); k.Cleanup != "" || k.MaxLengthBytes != 5 {
			t.Errorf("%q is read as %+v", policy, k)
		}
	}
}

func TestCompact_refusesABadMark(t *testing.T) {
	w, streams := kafkaTopicWorld(t, KafkaConfigs{})
	for _, k := range []KafkaConfigs{
		{Cleanup: CleanupCompact},
		{Text: "{}", Cleanup: "delete"},
		{Text: "{}", Cleanup: "delete,compact"},
		{Text: "{}", Cleanup: CleanupCompact, MaxAge: "1s"},
		{Text: "{}", Cleanup: CleanupCompactDelete, MaxLengthBytes: 1},
	} {
		w.refused(&SetKafkaConfigs{VHost: "/", Changes: []KafkaConfigsChange{{Streams: streams, To: k}}}, ErrBadArgument)
	}
}

// The node that proposes a deletion may not know yet that the topic has changed.
func TestCompact_refusesALateDeletion(t *testing.T) {
	for policy, refused := range map[string]bool{"compact": true, "compact,delete": false} {
		w, streams := kafkaTopicWorld(t, kafkaConfigs("cleanup.policy="+policy))
		move := KafkaStartMove{Stream: streams[0], Start: Trim{Before: 1, Newest: 1}}
		deletion := &DeleteKafkaRecords{VHost: "/", Topics: []KafkaDeletion{{Partitions: []KafkaStartMove{move}}}}
		if refused {
			w.refused(deletion, ErrStaleVersion)
		} else {
			w.ok(deletion)
		}
	}
}

func TestCompact_switchedInItsVHost(t *testing.T) {
	for policy, compact := range map[string]bool{"compact": true, "delete": false} {
		w, _ := kafkaTopicWorld(t, kafkaConfigs("cleanup.policy="+policy))
		want := func(when string, switched bool) {
			t.Helper()
			if w.state.HasSwitchedCompact("/") != switched || w.state.HasSwitchedCompact("other") {
				t.Errorf("%s, %s: switched is not %v in its virtual host alone", policy, when, switched)
			}
		}
		want("at first", false)
		for _, name := range []string{"t-0", "t-1"} {
			demote := w.step(name, MirrorDemote)
			demote.Switched = true
			w.ok(demote)
			want("after the switch of "+name, compact)
		}
		w.ok(&DeleteSuperStream{VHost: "/", Name: "t"})
		want("after the deletion", false)
	}
}
