package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// declareCompressed creates a stream as the stream port does. With "", it declares nothing.
func (w *world) declareCompressed(name, value string) Result {
	w.t.Helper()
	given := map[string]string{}
	if value != "" {
		given[KeyCompression] = value
	}
	a, errParse := ParseArguments(given)
	a, errOthers := a.WithOthers(a.OthersIn(given))
	if w.state.Agreed() < Release010 {
		a = a.WithIdleCompression() // as those releases proposed it
	}
	n := newStream(name, "n1")
	n.Incarnation += chunk.Incarnation(w.now)
	n.Arguments = a
	create := &CreateStreams{Streams: []NewStream{n}}
	if err := errors.Join(errParse, errOthers, w.state.CheckCommand(Command{Body: create})); err != nil {
		w.t.Fatal(err)
	}
	return w.do(create)
}

func compressionPolicy(value string) Policy {
	return policy("p", "", 0, fmt.Sprintf(`{"compression.type":%q}`, value))
}

// wantPacks also asks a node that has begun from a snapshot.
func (w *world) wantPacks(name string, want bool) {
	w.t.Helper()
	restored, err := Restore(w.state.Encode())
	if err != nil {
		w.t.Fatal(err)
	}
	for _, state := range []*State{w.state, restored} {
		s, _ := state.Stream("/", name)
		again := *s
		state.PoliciesOf("/").Govern(&again)
		if s.PacksBatches() != want || again.PacksBatches() != want {
			w.t.Errorf("%q packs: %v, and when it is governed again: %v; want %v", name, s.PacksBatches(), again.PacksBatches(), want)
		}
	}
}

func TestPacksBatches_precedence(t *testing.T) {
	const other = "flush.ms=1"
	for _, row := range []struct {
		argument, config, policy string
		packs                    bool
		want                     string
	}{
		{"", "", "", false, " as declared"},
		{"producer", "", "", true, "producer as declared"},
		{"zstd", "", "", true, "zstd as declared"},
		{"uncompressed", "", "", false, "uncompressed as declared"},
		{"brotli", "", "", false, " as declared"},
		{"", "compression.type= lz4 ", "", true, "lz4 by its Kafka configs"},
		{"", "compression.type=of-a-later-release", "", false, " as declared"},
		{"producer", "compression.type=uncompressed", "", false, "uncompressed by its Kafka configs"},
		{"producer", other, "", false, " by its Kafka configs"},
		{"", other, "producer", true, `producer by policy "p"`},
		{"producer", "compression.type=gzip", "uncompressed", false, `uncompressed by policy "p"`},
		{"snappy", "", "brotli", true, "snappy as declared"},
	} {
		w := policyWorld(t, Release010)
		w.declareCompressed("c", row.argument)
		if row.config != "" {
			w.ok(&SetKafkaConfigs{VHost: "/", Changes: []KafkaConfigsChange{{Streams: []chunk.Incarnation{w.get("c").Incarnation}, To: kafkaConfigs(row.config)}}})
		}
		if row.policy != "" {
			w.ok(setPolicies(false, compressionPolicy(row.policy)))
		}
		s := w.get("c")
		if _, from := s.Compression(); s.InForce().Compression+" "+from.String() != row.want {
			t.Errorf("%+v: it has %q %s", row, s.InForce().Compression, from)
		}
		w.wantPacks("c", row.packs)
		if n := testing.AllocsPerRun(1, func() { s.PacksBatches() }); n > 0 {
			t.Errorf("%+v: %v allocations", row, n)
		}
	}
}

func TestPacksBatches_followsThePolicy(t *testing.T) {
	w := policyWorld(t, Release010)
	operator := compressionPolicy("producer")
	operator.Operator = true
	w.ok(setPolicies(false, operator))
	w.wantPacks("s", false)

	w.ok(setPolicies(false, compressionPolicy("producer")))
	if len(w.changes) != 1 {
		t.Errorf("the nodes learn of %d changes", len(w.changes))
	}
	w.wantPacks("s", true)
	w.stream("later", "n1")
	w.wantPacks("later", true)
	w.ok(&ChangePolicies{VHost: "/", Delete: []PolicyName{{Name: "p"}}})
	w.wantPacks("s", false)
}

func TestPacksBatches_declaredBeforeTheUpgrade(t *testing.T) {
	w := policyWorld(t, Release09)
	w.declareCompressed("old", "producer")
	w.ok(setPolicies(false, compressionPolicy("producer")))
	// A node of 0.9 stops at a field that it does not know. The texts that it does know have escaped quotes.
	if snapshot := w.state.Encode(); bytes.Contains(snapshot, []byte(`compression.type"`)) || bytes.Contains(snapshot, []byte(`compression"`)) {
		t.Errorf("release 0.9 can't read %s", snapshot)
	}
	if others := w.get("old").Arguments.Others; others != `{"x-compression.type":"producer"}` {
		t.Errorf("the arguments without effect are %s", others)
	}
	w.ok(&PutNode{ID: "n1", Disk: "d", Version: "0.10.0"})
	w.ok(&RaiseVersion{To: Release010})
	w.ok(setPolicies(false, policy("unrelated", "^x$", 0, `{"max-age":"1D"}`)))
	w.stream("new", "n1")
	for _, value := range []string{"producer", "", "gzip", "brotli"} {
		if err := w.declareCompressed("old", value).Err(); !errors.Is(err, ErrStreamExists) {
			t.Errorf("declared again with %q: %v", value, err)
		}
	}
	w.wantPacks("old", false)
	w.wantPacks("new", false)
	if wrong := w.state.PoliciesOf("/").Find(PolicyName{Name: "p"}).Keys(KeyWrong); !slices.Equal(wrong, []string{KeyCompression}) {
		t.Errorf("the keys without effect are %q", wrong)
	}

	w.ok(setPolicies(false, compressionPolicy("producer")))
	w.wantPacks("old", true)
}

func TestPolicy_checksItsCompression(t *testing.T) {
	for value, want := range map[string]string{"producer": "<nil>", "uncompressed": "<nil>", "none": "must be one of producer"} {
		p, err := compressionPolicy(value).Compile()
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(p.CheckKeys()); !strings.Contains(got, want) {
			t.Errorf("%s: %s", value, got)
		}
	}
}

func TestTopicConfigs_haveTheDeclaredCompression(t *testing.T) {
	s := Stream{Arguments: Arguments{Compression: "producer"}}
	if got := s.TopicConfigs()[KeyCompression]; got != "producer" {
		t.Errorf("the first change of another config would turn packing off: %q", got)
	}
}

func TestPacksBatches_likeTheOriginal(t *testing.T) {
	w, _ := kafkaTopicWorld(t, KafkaConfigs{})
	n := newStream("copy", "n1")
	n.Kafka = kafkaConfigs("retention.bytes=1000")
	n.OriginalCompression = "brotli"
	w.refused(&CreateStreams{[]NewStream{n}}, ErrBadArgument)
	n.OriginalCompression = "producer"
	w.ok(&CreateStreams{[]NewStream{n}})
	w.wantPacks("copy", true)

	w.ok(setPolicies(false, compressionPolicy("uncompressed")))
	w.wantPacks("copy", false)
	w.ok(&ChangePolicies{VHost: "/", Delete: []PolicyName{{Name: "p"}}})
	w.stream("later", "n1")
	w.ok(&BindPartitions{VHost: "/", Name: "t", Partitions: []Partition{{Stream: "copy", Key: "c"}}})
	w.ok(&BindPartitions{VHost: "/", Name: "t", Partitions: []Partition{{Stream: "later", Key: "l"}}, Grows: true})
	w.wantPacks("later", true)

	configure := func(configs ...string) {
		change := KafkaConfigsChange{Streams: []chunk.Incarnation{n.Incarnation}, From: w.get("copy").Kafka, To: kafkaConfigs(configs...)}
		w.ok(&SetKafkaConfigs{VHost: "/", Changes: []KafkaConfigsChange{change}})
	}
	configure("retention.bytes=2000")
	w.wantPacks("copy", true)
	configure("compression.type=uncompressed")
	w.wantPacks("copy", false)
}

func TestFollowSource_compression(t *testing.T) {
	w, promotions := wholeWorld(t)
	follow := func(value string) *FollowSource {
		return &FollowSource{Stream: promotions[0].Stream, Compression: &value}
	}
	w.refused(follow("brotli"), ErrBadArgument)
	w.ok(follow("zstd"))
	w.ok(&FollowSource{Stream: promotions[0].Stream, Home: new("a@1")})
	w.wantPacks("a", true)
	w.ok(follow(""))
	w.wantPacks("a", false)
	w.ok(follow("producer"))
	w.ok(promotions[0])
	w.refused(follow(""), ErrNoMirror)
	w.wantPacks("a", true)
}

func TestPacksBatches_underANewName(t *testing.T) {
	w := policyWorld(t, Release010)
	w.ok(setPolicies(false, policy("p", "^s$", 0, `{"compression.type":"producer"}`)))
	w.ok(&UndeleteStreams{Streams: w.deleteKeeping(w.get("s")), As: "old"})
	w.wantPacks("old", true)
}

// copyWorld has the stream "copy", whose copied value overrides its argument.
func copyWorld(t *testing.T, own, copied string) *world {
	w := policyWorld(t, Release010)
	n := newStream("copy", "n1")
	n.Arguments.Compression = own
	n.OriginalCompression = copied
	w.ok(&CreateStreams{[]NewStream{n}})
	w.wantPacks("copy", packsWith(copied))
	return w
}

func TestSetKafkaConfigs_endsTheDefaultCompression(t *testing.T) {
	for _, row := range [][2]string{{"producer", "uncompressed"}, {"uncompressed", "producer"}} {
		own, copied := row[0], row[1]
		w := copyWorld(t, own, copied)
		repeat := func(ends bool) *SetKafkaConfigs {
			change := KafkaConfigsChange{Streams: []chunk.Incarnation{w.get("copy").Incarnation}, EndsDefaultCompression: ends}
			return &SetKafkaConfigs{VHost: "/", Changes: []KafkaConfigsChange{change}}
		}
		w.ok(repeat(false))
		w.wantPacks("copy", packsWith(copied))
		want := fmt.Sprintf("compression.type %s (was %s)", own, copied)
		if events := w.as("ada", repeat(true)); len(events) != 1 || events[0].Details != want {
			t.Errorf("the audit log lacks %q: %+v", want, events)
		}
		w.wantPacks("copy", packsWith(own))
	}
}

func TestChangePolicies_replacesADefaultCompressionThatAgrees(t *testing.T) {
	for _, row := range []struct {
		own, copied, policy string
		packsAfterwards     bool
	}{
		{"", "producer", "lz4", false},
		{"producer", "uncompressed", "uncompressed", true},
		{"", "producer", "uncompressed", true},
		{"producer", "uncompressed", "brotli", false},
	} {
		w := copyWorld(t, row.own, row.copied)
		w.ok(setPolicies(false, compressionPolicy(row.policy)))
		if s := w.get("copy"); !s.PackingLike(row.copied, Packing{}).equal(s) {
			t.Errorf("%+v: a feed would change the copied value %q again", row, s.DefaultCompression)
		}
		w.ok(&ChangePolicies{VHost: "/", Delete: []PolicyName{{Name: "p"}}})
		w.wantPacks("copy", row.packsAfterwards)
	}
}
