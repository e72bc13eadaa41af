package kafka

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestFetch_encodesAsKmsgDoes(t *testing.T) {
	batch := bytes.Repeat([]byte("r"), 300)
	for version := calls[kmsg.Fetch].oldest; version <= calls[kmsg.Fetch].newest; version++ {
		f := fetch{version: version, correlation: 42, partitions: []*fetched{
			{topicPartition: topicPartition{topic: "a", partition: 3}, first: 5, end: 9},
			{topicPartition: topicPartition{topic: "a", partition: 1}, first: 2, end: 1 << 40, size: len(batch)},
			{topicPartition: topicPartition{topic: "b"}, first: -1, end: -1, err: errOutOfRange},
		}}
		var all []kmsg.FetchResponseTopicPartition
		for _, p := range f.partitions {
			one := kmsg.NewFetchResponseTopicPartition()
			one.Partition = p.partition
			one.HighWatermark = p.end
			one.LastStableOffset = p.end
			one.LogStartOffset = p.first
			one.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
			one.RecordBatches = batch[:p.size]
			all = append(all, one)
		}
		all[2].ErrorCode = 1
		a := kmsg.FetchResponse{Version: version, Topics: []kmsg.FetchResponseTopic{{Topic: "a", Partitions: all[:2]}, {Topic: "b", Partitions: all[2:]}}}
		want := a.AppendTo(appendAnswerHeader(nil, 42, a.IsFlexible()))
		binary.BigEndian.PutUint32(want, uint32(len(want)-4))
		frame, places := f.encode()
		if got := slices.Insert(frame, places[1], batch...); !bytes.Equal(got, want) {
			t.Errorf("version %d:\n got %x\nwant %x", version, got, want)
		}
	}
}

func TestFetchState_answerAt(t *testing.T) {
	began := time.Unix(1000, 0)
	for name, c := range map[string]struct {
		state         fetchState
		bytesMin      int
		waitMax, want time.Duration
	}{
		"nothing new":             {bytesMin: 1, waitMax: time.Minute, want: time.Minute},
		"nothing wanted":          {waitMax: time.Minute},
		"enough":                  {state: fetchState{size: 100, loading: true, failed: true}, bytesMin: 100, waitMax: time.Minute},
		"too little":              {state: fetchState{size: 99}, bytesMin: 100, waitMax: time.Minute, want: time.Minute},
		"at the cap":              {state: fetchState{size: fetchBytesMax, hasMore: true}, bytesMin: 8 << 20, waitMax: time.Minute},
		"refused":                 {state: fetchState{refused: true}, bytesMin: 1, waitMax: time.Minute},
		"without a leader":        {state: fetchState{failed: true}, bytesMin: 1, waitMax: time.Minute, want: failureWait},
		"on the disk":             {state: fetchState{loading: true}, want: loadWait},
		"without memory":          {state: fetchState{starved: true}, want: memoryWait},
		"without more memory":     {state: fetchState{size: 1, starved: true}, bytesMin: 100, waitMax: time.Minute},
		"beside a new reader":     {state: fetchState{size: 1, opening: began}, want: loadWait},
		"beside a hanging reader": {state: fetchState{size: 1, opening: began.Add(-time.Second)}},
	} {
		f := &fetch{bytesMin: c.bytesMin, waitMax: c.waitMax, partitions: []*fetched{{}}}
		if got := c.state.answerAt(f, began).Sub(began); got != c.want {
			t.Errorf("%s: the answer waits %s, want %s", name, got, c.want)
		}
	}
}
