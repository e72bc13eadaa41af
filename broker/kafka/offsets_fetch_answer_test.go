package kafka

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEncodeOffsets_agreesWithKmsg(t *testing.T) {
	partition := fetchedOffset{Partition: 1, Offset: 2, LeaderEpoch: 3, Metadata: new(strings.Repeat("m", 4096)), ErrorCode: 4}
	topics := []fetchedTopic{{Topic: "empty"}, {Topic: "orders", Partitions: slices.Repeat([]fetchedOffset{partition}, 20)}}
	oldPartitions := slices.Repeat([]kmsg.OffsetFetchResponseTopicPartition{kmsg.OffsetFetchResponseTopicPartition(partition)}, 20)
	oldTopics := []kmsg.OffsetFetchResponseTopic{{Topic: "empty"}, {Topic: "orders", Partitions: oldPartitions}}
	for version := calls[kmsg.OffsetFetch].oldest; version <= calls[kmsg.OffsetFetch].newest; version++ {
		a := &kmsg.OffsetFetchResponse{Version: version, Topics: oldTopics, ErrorCode: 5, Groups: []fetchedGroup{{Group: "a", Topics: topics, ErrorCode: 5}}}
		if version >= 8 {
			a.Groups = append(a.Groups, fetchedGroup{Group: "b", ErrorCode: 6})
		}
		e := &encoder{flexible: a.IsFlexible()}
		var pieces [][]byte
		err := encodeOffsets(e, a, func() error {
			pieces = append(pieces, e.buf)
			e.buf = nil
			return nil
		})
		if err != nil || len(pieces) != 3 || !bytes.Equal(slices.Concat(pieces...), a.AppendTo(nil)) {
			t.Errorf("version %d has %d pieces, or other bytes: %v", version, len(pieces), err)
		}
	}
}
