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
