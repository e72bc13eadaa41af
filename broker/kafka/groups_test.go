package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

func subscriptionOf(version int16) []byte {
	owned := []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "b", Partitions: []int32{2, 0}}, {Topic: "dropped", Partitions: []int32{1}}}
	return (&kmsg.ConsumerMemberMetadata{Version: version, Topics: []string{"b", "a", "b", "", "\xff"}, OwnedPartitions: owned}).AppendTo(nil)
}

func TestSubscription(t *testing.T) {
	for name, row := range map[string]struct {
		assignor string
		data     []byte
		want     string
	}{
		"eager":                      {"sticky", subscriptionOf(3), "[a b] map[] 0"},
		"cooperative":                {cooperativeAssignor, subscriptionOf(1), "[a b] map[b:[0 2]] 0"},
		"a later version":            {cooperativeAssignor, append(subscriptionOf(9), 1, 2, 3), "[a b] map[b:[0 2]] 0"},
		"kafka-go's wrong version":   {"range", append([]byte{0, 1}, subscriptionOf(0)[2:]...), "[a b] map[] 0"},
		"owned partitions are cut":   {cooperativeAssignor, subscriptionOf(1)[:len(subscriptionOf(1))-1], "[] map[] 23"},
		"empty":                      {"range", nil, "[] map[] 23"},
		"the application's assignor": {"mine", subscriptionOf(3), "[a b] map[] 0"},
	} {
		s, err := readSubscription(kmsg.JoinGroupRequestProtocol{Name: row.assignor, Metadata: row.data})
		if got := fmt.Sprint(s.topics, s.owned, groupCodeOf(err)); got != row.want {
			t.Errorf("%s: %s (%v), want %s", name, got, err, row.want)
		}
	}
}

// The catalog needs sorted lists, and JSON would change a text that is not UTF-8.
func FuzzSubscription(f *testing.F) {
	for version := range int16(4) {
		f.Add(subscriptionOf(version))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		s, _ := readSubscription(kmsg.JoinGroupRequestProtocol{Name: cooperativeAssignor, Metadata: data})
		for i, topic := range s.topics {
			if !utf8.ValidString(topic) || i > 0 && topic <= s.topics[i-1] {
				t.Fatalf("the topics are %q", s.topics)
			}
		}
		for topic, partitions := range s.owned {
			if !slices.Contains(s.topics, topic) || !slices.IsSorted(partitions) {
				t.Fatalf("it owns %v of %q", s.owned, s.topics)
			}
		}
	})
}

func FuzzMemberID(f *testing.F) {
	for _, id := range []memberID{
		newMemberID("ada", nil, "a: \xff", "range"), newMemberID("ada", nil, "", cooperativeAssignor),
		newMemberID("ada", new("pod-1"), "", "range"), {id: "a", nonce: "AAAAAAAA"},
	} {
		if parsed := parseMemberID(id.String()); parsed != id {
			f.Errorf("%q is read as %+v", id, parsed)
		}
		f.Add(id.String())
	}
	f.Add(ledMemberID(&catalog.KafkaMember{KafkaConsumer: catalog.KafkaConsumer{ID: "a", Nonce: "AAAAAAAA", ClientID: "é: @"}}))
	f.Fuzz(func(t *testing.T, text string) {
		if id := parseMemberID(text); id != (memberID{}) && (!strings.HasSuffix(text, id.String()) || id.id == "" || !utf8.ValidString(id.String())) {
			t.Fatalf("%q is read as %+v", text, id)
		}
	})
}
