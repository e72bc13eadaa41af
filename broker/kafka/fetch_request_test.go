package kafka

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func fetchOf(q *kmsg.FetchRequest) (*fetch, *input) {
	in, _ := inputOf(frameOf(q), 5000)
	h := in.header(requestBytesMax)
	in = in.rest()
	return readFetch(in, h), in
}

// mixedFetch changes the topic at each partition, and has the longest names.
func mixedFetch(version int16, partitions int32) *kmsg.FetchRequest {
	q := &kmsg.FetchRequest{Version: version, MinBytes: 2, MaxBytes: 3, ClusterID: new("c"), Rack: "r"}
	q.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "gone", Partitions: []int32{1, 2}}}
	for i := range partitions {
		p := kmsg.FetchRequestTopicPartition{Partition: i, FetchOffset: 1<<40 + 1<<31 + int64(i), PartitionMaxBytes: 4}
		q.Topics = append(q.Topics, kmsg.FetchRequestTopic{Topic: strings.Repeat("t", 248) + fmt.Sprint(i%2), Partitions: []kmsg.FetchRequestTopicPartition{p}})
	}
	return q
}

func askedPartitions(q *kmsg.FetchRequest) (list []string) {
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			list = append(list, fmt.Sprintln(t.Topic, p.Partition, p.FetchOffset, p.PartitionMaxBytes))
		}
	}
	return list
}

func readPartitions(f *fetch) (list []string) {
	for _, p := range f.partitions {
		list = append(list, fmt.Sprintln(p.topic, p.partition, p.from, p.bytesMax))
	}
	return list
}

func TestReadFetch_takesMixedTopicsInEveryVersion(t *testing.T) {
	const partitions = 14_000
	for version := calls[kmsg.Fetch].oldest; version <= calls[kmsg.Fetch].newest; version++ {
		q := mixedFetch(version, partitions)
		f, in := fetchOf(q)
		if in.err != nil || in.left != 0 || f.bytesMin != 2 || f.bytesMax != 3 || !slices.Equal(readPartitions(f), askedPartitions(q)) {
			t.Fatalf("version %d: %d partitions, %v", version, len(f.partitions), in.err)
		}
		forgotten := 0
		if version >= 7 {
			forgotten = len("gone") + 2*forgottenBytes
		}
		if want := partitions * (nameCopies*249 + fetchedBytes); f.bytes-forgotten != want {
			t.Errorf("version %d: it counts as %d bytes, want %d", version, f.bytes, want)
		}
	}
}

func TestReadFetch_boundsItsPartitions(t *testing.T) {
	half := kmsg.FetchRequestTopic{Topic: "orders", Partitions: make([]kmsg.FetchRequestTopicPartition, fetchedMax/2)}
	q := &kmsg.FetchRequest{Version: 12, Topics: []kmsg.FetchRequestTopic{half, half}}
	if f, in := fetchOf(q); in.err != nil || len(f.partitions) != fetchedMax {
		t.Errorf("at the limit, %d partitions are read, with %v", len(f.partitions), in.err)
	}
	q.Topics = append(q.Topics, kmsg.FetchRequestTopic{Topic: "more", Partitions: half.Partitions[:1]})
	if _, in := fetchOf(q); !errors.Is(in.err, errRequest) {
		t.Errorf("beyond the limit: %v", in.err)
	}
	q = &kmsg.FetchRequest{Version: 12, ForgottenTopics: []kmsg.FetchRequestForgottenTopic{{Topic: "orders", Partitions: make([]int32, fetchedMax+1)}}}
	if _, in := fetchOf(q); !errors.Is(in.err, errRequest) {
		t.Errorf("beyond the limit of forgotten partitions: %v", in.err)
	}
}
