package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// fetchBytesMax bounds an answer's records, unless its first one is larger. Clients ask for 50 MB.
	fetchBytesMax = 4 << 20
	// fetchWaitMax ends a long poll before its connection counts as idle.
	fetchWaitMax = idleTimeout / 2
	// fetchedBytes is the memory for one partition of a Fetch, without its records.
	fetchedBytes = 256
)

// fetch is a Fetch request, and its answer so far.
type fetch struct {
	version            int16
	correlation        int32
	incremental        bool // it belongs to a fetch session, which the port never grants
	waitMax            time.Duration
	bytesMin, bytesMax int
	partitions         []*fetched // in the request's order
}

// fetched is one partition of a fetch.
type fetched struct {
	topicPartition
	from     int64
	bytesMax int

	reader *reader // nil if the partition has failed before it had one
	pieces []piece // its record batches
	size   int     // their bytes
	err    error

	first, end int64 // the log start offset and the high watermark
}

// piece is a range of bytes in the records of an answer.
type piece struct{ from, to int }

var errFetchedTwice = refuse(invalidRequest, "the request names this partition twice")

// newFetch keeps only what it needs of a request, because a long poll holds that for a while.
func newFetch(q *kmsg.FetchRequest, correlation int32) *fetch {
	f := &fetch{
		version: q.Version, correlation: correlation, incremental: q.SessionID != 0 && q.SessionEpoch > 0,
		waitMax:  min(time.Duration(q.MaxWaitMillis)*time.Millisecond, fetchWaitMax),
		bytesMin: int(q.MinBytes), bytesMax: min(int(q.MaxBytes), fetchBytesMax),
	}
	if f.incremental {
		return f
	}
	named := map[topicPartition]bool{}
	for _, t := range q.Topics {
		for _, asked := range t.Partitions {
			p := &fetched{topicPartition: topicPartition{topic: t.Topic, partition: asked.Partition}, from: asked.FetchOffset, bytesMax: int(asked.PartitionMaxBytes)}
			if named[p.topicPartition] {
				p.err = errFetchedTwice
			}
			named[p.topicPartition] = true
			f.partitions = append(f.partitions, p)
		}
	}
	return f
}

// byTopic splits the partitions where the topic changes.
func (f *fetch) byTopic() (topics [][]*fetched) {
	from := 0
	for i, p := range f.partitions {
		if i+1 == len(f.partitions) || f.partitions[i+1].topic != p.topic {
			topics = append(topics, f.partitions[from:i+1])
			from = i + 1
		}
	}
	return topics
}

// bytes returns the request's memory.
func (f *fetch) bytes() (n int) {
	for _, partitions := range f.byTopic() {
		n += len(partitions[0].topic) + fetchedBytes*len(partitions)
	}
	return n
}
