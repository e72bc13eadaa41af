package tracking

import (
	"fmt"
	"math/rand"
	"slices"
	"testing"
)

func TestAKafkaProducersNameHasOneExactForm(t *testing.T) {
	const golden = "kafka-0000000000000abc-0007-98e3cefe"
	if got := KafkaProducerName(0xabc, 7, "orders", 2); got != golden {
		t.Errorf("the name is %s, want %s", got, golden)
	}
	for name, want := range map[string]bool{
		golden:                                 true,
		KafkaProducerName(-1, -1, "", -1):      true,
		"":                                     false,
		"kafka-bridge":                         false,
		golden + "0":                           false,
		"kafka-0000000000000ABC-0007-00000000": false,
		"kafka-0000000000000abc-0007-0000000g": false,
		"kafka-0000000000000abc00007-00000000": false,
		"kafko-0000000000000abc-0007-00000000": false,
		"kafka-################-####-########": false,
	} {
		if got := IsKafkaProducer(name); got != want {
			t.Errorf("IsKafkaProducer(%q) = %v", name, got)
		}
	}
	if n := testing.AllocsPerRun(10, func() { IsKafkaProducer(golden) }); n > 0 {
		t.Errorf("the check allocates %v times", n)
	}
}

func TestKafkaProducers_areEvictedAlikeFromEveryStartingPoint(t *testing.T) {
	caps := Caps{Publishers: 8}
	l := newTestLog(t, caps)
	r := rand.New(rand.NewSource(1))
	var snapshotAt int
	for i := range 3 * kafkaProducersMin {
		if i == 2*kafkaProducersMin {
			snapshotAt = len(l.records)
			l.snapshot(0, 4096)
		}
		// The publishers' names sort before and after the producer's.
		l.user(nil, SequenceUpdate{Ref: KafkaProducerName(r.Int63n(2*kafkaProducersMin), 0, "t", 0), Sequence: uint64(i)},
			SequenceUpdate{Ref: fmt.Sprint([]string{"a", "z"}[i%2], r.Intn(4)), Sequence: uint64(i)})
	}
	want := l.state.Stats()
	if want.KafkaProducers != kafkaProducersMin || want.Publishers != 8 || want.PublisherMemory-want.KafkaMemory != 8*(2+publisherOverhead) {
		t.Errorf("the state has %+v", want)
	}
	recovered, err := DecodeCheckpoint(caps, []byte(bytesOf(t, l.state)))
	if err != nil {
		t.Fatal(err)
	}
	for from, s := range map[string]*State{"checkpoint": recovered, "snapshot": fold(t, caps, l.records[snapshotAt:])} {
		if bytesOf(t, s) != bytesOf(t, l.state) || s.Stats() != want {
			t.Errorf("from the %s, the state differs: %+v", from, s.Stats())
		}
	}
	var keys []string
	for name, s := range l.state.Publishers() {
		keys = append(keys, fmt.Sprintf("%09d %s", s.LSN, name))
	}
	if len(keys) != kafkaProducersMin+8 || !slices.IsSorted(keys) {
		t.Errorf("the %d names are not the one sorted list that the format demands", len(keys))
	}
}

func TestWidenKafkaSequence(t *testing.T) {
	const wrap = 1 << 31
	for _, c := range []struct {
		sequence   int32
		next, want uint64
	}{
		{sequence: 0, next: 0, want: 0},
		{sequence: 10, next: 30, want: 10},
		{sequence: 50, next: 30, want: 50},
		{sequence: wrap - 1, next: 0, want: wrap - 1}, // a forgotten producer is ahead, and never a duplicate
		{sequence: 0, next: wrap, want: wrap},
		{sequence: 3, next: wrap - 2, want: wrap + 3},
		{sequence: wrap - 2, next: wrap + 3, want: wrap - 2},
		{sequence: wrap - 2, next: 4*wrap + 3, want: 4*wrap - 2},
	} {
		if got := WidenKafkaSequence(c.sequence, c.next); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
