package catalog

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func kafkaConfigs(pairs ...string) KafkaConfigs {
	configs := map[string]string{}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		configs[name] = value
	}
	k, err := NewKafkaConfigs(configs)
	if err != nil {
		panic(err)
	}
	return k
}

// kafkaChange gives the property test one of the Kafka port's changes.
func kafkaChange(s *Stream, n int) Body {
	if n%2 == 0 {
		start := Trim{chunk.Offset(n % 7), chunk.Timestamp(n % 5)}
		return &DeleteKafkaRecords{s.VHost, []KafkaDeletion{{s.Name, []KafkaStartMove{{s.Incarnation, start, Trim{chunk.Offset(n % 3), 1}}}}}}
	}
	to := kafkaConfigs(fmt.Sprint("retention.ms=", n%5-1))
	return &SetKafkaConfigs{VHost: s.VHost, Topic: s.Name, Changes: []KafkaConfigsChange{{Streams: []chunk.Incarnation{s.Incarnation}, From: s.Kafka, To: to}}}
}

// kafkaTopicWorld has the topic t with two partitions, which were declared with a day and 1,000 bytes.
func kafkaTopicWorld(t *testing.T, configs KafkaConfigs) (*world, []chunk.Incarnation) {
	w := newWorld(t)
	w.ok(&RaiseVersion{To: Release010})
	w.ok(&PutNode{ID: "n1", Disk: "d1", Version: "0.10.0"})
	create := &CreateSuperStream{VHost: "/", Name: "t", Kafka: configs}
	var streams []chunk.Incarnation
	for _, key := range []string{"0", "1"} {
		n := newStream("t-"+key, "n1")
		n.Arguments = Arguments{MaxAge: "1D", MaxLengthBytes: Given(1000)}
		create.Partitions = append(create.Partitions, NewPartition{n, key})
		streams = append(streams, n.Incarnation)
	}
	w.ok(create)
	return w, streams
}

func TestNewKafkaConfigs(t *testing.T) {
	for _, row := range []struct {
		config string
		want   KafkaConfigs
	}{
		{"retention.ms=86400000", KafkaConfigs{MaxAge: "86400s"}},
		{"retention.ms= 1001 ", KafkaConfigs{MaxAge: "2s"}},
		{"retention.ms=0", KafkaConfigs{MaxAge: "1s"}},
		{"retention.ms=-1", KafkaConfigs{}},
		{"retention.ms=9223372036854775807", KafkaConfigs{}},
		{"retention.bytes=0", KafkaConfigs{MaxLengthBytes: 1}},
		{"retention.bytes=-7", KafkaConfigs{}},
		{"max.message.bytes=0", KafkaConfigs{BatchBytesMax: Given(0)}},
		{"of.a.later.release=<x>", KafkaConfigs{}},
	} {
		got := kafkaConfigs(row.config)
		name, value, _ := strings.Cut(row.config, "=")
		if row.want.Text = got.Text; got != row.want || !maps.Equal(got.Map(), map[string]string{name: value}) {
			t.Errorf("%s gives %+v", row.config, got)
		}
	}
	for _, bad := range []map[string]string{{"retention.ms": "1h"}, {"retention.bytes": ""}, {"x": strings.Repeat("x", kafkaConfigsBytesMax)}} {
		if _, err := NewKafkaConfigs(bad); !errors.Is(err, ErrBadArgument) {
			t.Errorf("%.50v: %v", bad, err)
		}
	}
	if none, _ := NewKafkaConfigs(nil); none != (KafkaConfigs{}) || none.Map() != nil || kafkaConfigs().Map() == nil {
		t.Error("no configs and an empty set of them must differ")
	}
}

// The configs replace the declared limits, and yield to all that an operator does.
func TestSetKafkaConfigs_limits(t *testing.T) {
	w, streams := kafkaTopicWorld(t, KafkaConfigs{})
	declared := w.get("t-1").Arguments
	alter := func(pairs ...string) {
		w.ok(&SetKafkaConfigs{VHost: "/", Topic: "t", Changes: []KafkaConfigsChange{{Streams: streams, From: w.get("t-1").Kafka, To: kafkaConfigs(pairs...)}}})
	}
	want := func(age string, length int64) {
		t.Helper()
		if r := w.get("t-1").Retention(); r.MaxAge != age || r.MaxLengthBytes != length || w.get("t-1").AsDeclared() != declared {
			t.Errorf("got %+v, want %q and %d bytes", r, age, length)
		}
	}
	if got := w.get("t-1").TopicConfigs(); !maps.Equal(got, map[string]string{"retention.ms": "86400000", "retention.bytes": "1000"}) {
		t.Errorf("the declaration implies %v", got)
	}
	alter("retention.ms=5000")
	want("5s", 0)
	w.ok(&SetRetention{"/", "t-1", streams[1], RetentionChange{MaxAge: new("1D")}}) // equals the declared one
	alter("retention.ms=7000", "retention.bytes=9")
	want("1D", 9)
	w.ok(&SetRetention{"/", "t-1", streams[1], RetentionChange{Unset: LimitSet{MaxAge: true}}})
	want("7s", 9)
	w.ok(&ChangePolicies{VHost: "/", Shorten: true, Set: []Policy{policy("week", "^t", 1, `{"max-age":"7D"}`), operatorPolicy("cap", "", 0, `{"max-length-bytes":900}`)}})
	alter()
	want("7D", 900)
}

func TestSetKafkaConfigs_changesAllOrNothing(t *testing.T) {
	first, second := kafkaConfigs("flush.ms=1"), kafkaConfigs("flush.ms=2")
	w, streams := kafkaTopicWorld(t, first)
	w.ok(&CreateVHost{Name: "other"})
	set := func(vhost string, streams []chunk.Incarnation, from, to KafkaConfigs) Body {
		return &SetKafkaConfigs{VHost: vhost, Topic: "t", Changes: []KafkaConfigsChange{{Streams: streams, From: from, To: to}}}
	}
	w.refused(set("/", streams, KafkaConfigs{}, second), ErrStaleVersion)
	w.refused(set("/", streams[:1], first, second), ErrStaleVersion) // the topic has grown
	w.refused(set("/", append(streams[:2:2], 7), first, second), ErrStreamMissing)
	w.refused(set("other", streams, first, second), ErrStreamMissing)
	for _, bad := range []KafkaConfigs{{Text: "null"}, {Text: `{"a":1}`}, {MaxAge: "1s"}, {Text: "{}", MaxAge: "1"}, {Text: "{}", MaxLengthBytes: -1}} {
		w.refused(set("/", streams, first, bad), ErrBadArgument)
		n := newStream("new", "n1")
		n.Kafka = bad
		w.refused(&CreateStreams{[]NewStream{n}}, ErrBadArgument)
	}
	if w.get("t-0").Kafka != first {
		t.Fatal("a refused change has had an effect")
	}
	events := w.as("ada", set("/", streams, first, kafkaConfigs("retention.ms=5", "compression.type=zstd")))
	if want := "retention.ms 5 (was unset), compression.type zstd (was unset), flush.ms unset (was 1)"; len(events) != 1 || events[0].Name != "t" || events[0].Details != want {
		t.Errorf("recorded %+v", events)
	}
	w.ok(&ChangeMirror{Stream: streams[1], Step: MirrorDemote})
	w.refused(set("/", streams, w.get("t-0").Kafka, second), ErrStaleVersion)
}

func TestBindPartitions_inheritsAChangeDuringTheGrowth(t *testing.T) {
	day, month := kafkaConfigs("retention.ms=86400000"), kafkaConfigs("retention.ms=2592000000")
	w, streams := kafkaTopicWorld(t, day)
	n := newStream("t-2", "n1")
	n.Kafka = day
	w.ok(&CreateStreams{[]NewStream{n}})
	w.ok(&SetKafkaConfigs{VHost: "/", Topic: "t", Changes: []KafkaConfigsChange{{Streams: streams, From: day, To: month}}})
	w.ok(&BindPartitions{VHost: "/", Name: "t", Partitions: []Partition{{Stream: "t-2", Key: "2"}}, Grows: true})
	if got := w.get("t-2").Kafka; got != month {
		t.Errorf("the new partition has %+v", got)
	}
}

func TestDeleteKafkaRecords(t *testing.T) {
	w, streams := kafkaTopicWorld(t, KafkaConfigs{})
	deletion := func(moves ...KafkaStartMove) Body { return &DeleteKafkaRecords{"/", []KafkaDeletion{{"t", moves}}} }
	good := KafkaStartMove{streams[0], Trim{15, 100}, Trim{10, 90}}
	w.refused(deletion(good, KafkaStartMove{7, Trim{1, 1}, Trim{}}), ErrStreamMissing)
	w.refused(deletion(good, KafkaStartMove{streams[1], Trim{0, 1}, Trim{}}), ErrBadArgument)
	w.refused(deletion(good, KafkaStartMove{streams[1], Trim{5, 1}, Trim{6, 1}}), ErrBadArgument)
	w.refused(&DeleteKafkaRecords{"other", []KafkaDeletion{{"t", []KafkaStartMove{good}}}}, ErrStreamMissing)
	w.as("ada", deletion(good))
	if events := w.as("ada", deletion(KafkaStartMove{streams[0], Trim{14, 100}, Trim{}})); len(events) > 0 {
		t.Errorf("a lower start has recorded %+v", events)
	}
	if s := w.get("t-0"); s.KafkaStart != good.Start || s.Trim != good.Trim {
		t.Errorf("start %+v, trim %+v", s.KafkaStart, s.Trim)
	}

	w.as("bob", &TrimStream{streams[1], Trim{1, 1}})
	for i := range chunk.Offset(EventsMax + 1) {
		w.as("bob", deletion(KafkaStartMove{streams[1], Trim{i + 2, 100}, Trim{}}))
	}
	var got []string
	for e := range w.state.Events() {
		got = append(got, e.By.User+" "+e.Action+" "+e.Details)
	}
	want := []string{
		"ada deleted records of topic before partition:offset 0:15", "bob trimmed stream before offset 1",
		"bob deleted records of topic before partition:offset 0:15, 1:1002",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the audit log has %q", got)
	}
	w.ok(&ChangeMirror{Stream: streams[0], Step: MirrorDemote})
	w.refused(deletion(KafkaStartMove{streams[0], Trim{20, 200}, Trim{}}), ErrStaleVersion)
}
