package catalog

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestParseExported_dropsTheMarkedLimits(t *testing.T) {
	day := Stream{Arguments: Arguments{MaxAge: "1D", MaxLengthBytes: Given(500)}}
	governed := day
	governed.Policy = Rule{Name: "week", MaxAge: "7D"}
	capped := day
	capped.OperatorPolicy = Rule{Name: "cap", MaxLengthBytes: 900}
	longer := kafkaConfigs("retention.ms=2592000000", "retention.bytes=700")
	for name, row := range map[string]struct {
		stream       *Stream
		set, sources string
	}{
		"no configs":  {&day, "map[]", "map[]"},
		"as declared": {day.WithKafka(kafkaConfigs("retention.ms=86400000", "retention.bytes=500")), "map[]", "map[]"},
		"longer": {day.WithKafka(longer), "map[max-age:2592000s max-length-bytes:700]",
			"map[max-age:by its Kafka configs max-length-bytes:by its Kafka configs]"},
		"lifted": {day.WithKafka(kafkaConfigs()), "map[max-age: max-length-bytes:]",
			"map[max-age:by its Kafka configs max-length-bytes:by its Kafka configs]"},
		"a policy": {governed.WithKafka(longer), "map[max-length-bytes:700]",
			`map[max-age:by policy "week" max-length-bytes:by its Kafka configs]`},
		"an operator policy": {capped.WithKafka(longer), "map[max-age:2592000s]",
			`map[max-age:by its Kafka configs max-length-bytes:by operator policy "cap"]`},
		"a set limit": {day.With(RetentionChange{MaxAge: new("2D")}).WithKafka(longer), "map[max-age:2D max-length-bytes:700]",
			"map[max-age:set on the stream max-length-bytes:by its Kafka configs]"},
	} {
		written := row.stream.With(row.stream.KafkaLimits()) // as in an export of release 0.10
		if set, sources := fmt.Sprint(written.Setting().Map()), fmt.Sprint(row.stream.Retention().Sources()); set != row.set || sources != row.sources {
			t.Errorf("%s: the set limits are %s, and the sources %s", name, set, sources)
		}
		change, kafka, err := ParseExported(written.Setting().Map(), row.stream.KafkaLimits().Map(), row.stream.Kafka.Map())
		if err != nil || kafka != row.stream.Kafka || fmt.Sprint(change.Map()) != fmt.Sprint(row.stream.Setting().Map()) {
			t.Errorf("%s: its export reads back as %v with %v: %v", name, change.Map(), kafka, err)
		}
	}
}

func TestParseExported_editedAndBadInput(t *testing.T) {
	type texts = map[string]string
	month := texts{"max-age": "30D"}
	for name, row := range map[string]struct {
		set, marked, configs texts
		want                 string
	}{
		"the limit was edited":     {texts{"max-age": "90D"}, month, texts{}, "map[max-age:90D]"},
		"the limit was lifted":     {texts{"max-age": ""}, texts{"max-length-bytes": ""}, texts{}, "map[max-age:]"},
		"the configs were removed": {month, month, nil, "map[max-age:30D]"},
		"a mark of nothing":        {month, texts{"color": "red"}, texts{}, "map[max-age:30D]"},
		"a newer release's config": {month, month, texts{"new.config": "1"}, "map[]"},
		"a bad limit":              {texts{"max-age": "soon"}, nil, texts{}, ""},
		"a bad number":             {month, month, texts{"retention.ms": "soon"}, ""},
		"too long":                 {nil, nil, texts{"a": strings.Repeat("x", kafkaConfigsBytesMax)}, ""},
	} {
		change, _, err := ParseExported(row.set, row.marked, row.configs)
		if row.want == "" && errors.Is(err, ErrBadArgument) {
			continue
		}
		if got := fmt.Sprint(change.Map()); err != nil || got != row.want {
			t.Errorf("%s: %s, %v", name, got, err)
		}
	}
}

func TestFollowSource_kafkaConfigs(t *testing.T) {
	w, promotions := wholeWorld(t)
	mirror := promotions[0].Stream
	month := kafkaConfigs("retention.ms=2592000000")
	w.ok(&FollowSource{Stream: mirror, Limits: &RetentionChange{MaxAge: new("30D")}})
	w.refused(&FollowSource{Stream: mirror, Kafka: &KafkaConfigs{Text: "["}}, ErrBadArgument)
	w.refused(&FollowSource{Stream: mirror, Kafka: &month, Limits: &RetentionChange{MaxAge: new("soon")}}, ErrBadArgument)
	if s := w.get("a"); s.Kafka != (KafkaConfigs{}) {
		t.Errorf("a refused command has left %v", s.Kafka)
	}
	w.ok(&FollowSource{Stream: mirror, Kafka: &month, Limits: &RetentionChange{Unset: LimitSet{MaxAge: true}}})
	w.ok(&FollowSource{Stream: mirror, Home: new("a@1")})
	w.ok(promotions[0])
	w.refused(&FollowSource{Stream: mirror, Kafka: new(kafkaConfigs())}, ErrNoMirror)
	if r := w.get("a").Retention(); r.MaxAge != "2592000s" || !r.AgeFrom.Kafka {
		t.Errorf("the promoted stream has %+v", r)
	}
}
