package kafka

import "time"

const (
	// fetchBytesMax bounds an answer's records, unless its first one is larger. Clients ask for 50 MB.
	fetchBytesMax = 4 << 20
	// fetchWaitMax ends a long poll before its connection counts as idle.
	fetchWaitMax = idleTimeout / 2
	// fetchedBytes is the memory for one partition of a Fetch, without its records.
	fetchedBytes = 256
	// forgottenBytes is the same for a partition that it drops from its session.
	forgottenBytes = 48
	// nameCopies counts a topic's name in the request, in the encoded answer and in the socket's buffer.
	nameCopies = 3
	// fetchedMax bounds the partitions of one Fetch, and with fetchRequestBytesMax its memory.
	fetchedMax = 20_000
)

// fetch is a Fetch request, and its answer so far.
type fetch struct {
	version            int16
	correlation        int32
	byPlatformatic     bool // see fetch_void.go
	waitMax            time.Duration
	bytesMin, bytesMax int
	partitions         []*fetched // in the request's order
	bytes              int        // the request's memory

	// See fetch_session.go.
	session, sessionEpoch int32 // once the session is entered, that of the answer
	incremental           bool  // it names only what has changed in its session
	forgotten             []topicPartition
	sessionCode           int16
}

// fetched is one partition of a fetch.
type fetched struct {
	topicPartition
	from     int64
	bytesMax int

	codecs codecSet // that its consumer gets as they are stored
	reader *reader  // nil if the partition has failed before it had one
	pieces []piece  // its record batches
	size   int      // their bytes
	err    error

	first, end int64 // the log start offset and the high watermark
}

// piece is a range of bytes in the records of an answer.
type piece struct{ from, to int }

var errFetchedTwice = refuse(invalidRequest, "the request names this partition twice")

// fetchBytesBound is the most memory that a Fetch takes whose body has that size.
func fetchBytesBound(size int) int {
	const partitionBytesMin, forgottenBytesMin = 16, 4
	return nameCopies*size + fetchedBytes*min(size/partitionBytesMin, fetchedMax) + forgottenBytes*min(size/forgottenBytesMin, fetchedMax)
}

// readFetch reads the body of a Fetch field by field. Java repeats a topic's name at each change of topic, and mixes
// the topics more the longer it runs. So its request can have megabytes, for which kmsg would allocate decodedWeight
// times as much.
//
//	replica i32 │ max wait i32 │ min bytes i32 │ max bytes i32 │ isolation i8 │ from version 7: session i32, its epoch i32 │
//	topics: name │ partitions; see readFetched │
//	from version 7: forgotten topics: name │ partitions i32 │ from version 11: rack
func readFetch(in *input, h header) *fetch {
	f := &fetch{version: h.version, correlation: h.correlation, sessionEpoch: finalEpoch}
	in.skip(4)
	f.waitMax = min(time.Duration(in.int32())*time.Millisecond, fetchWaitMax)
	f.bytesMin = int(in.int32())
	f.bytesMax = min(int(in.int32()), fetchBytesMax)
	in.skip(1)
	if f.version >= 7 {
		f.session = in.int32()
		f.sessionEpoch = in.int32()
		f.incremental = f.session != 0 && f.sessionEpoch != firstEpoch && f.sessionEpoch != finalEpoch
	}
	f.readTopics(in)
	if f.version >= 7 {
		f.readForgotten(in)
	}
	if f.version >= 11 {
		in.text()
	}
	in.skipTags()
	return f
}

func (f *fetch) readForgotten(in *input) {
	for topics := in.length(); topics > 0 && in.err == nil; topics-- {
		name := in.text()
		count := in.length()
		if count > fetchedMax-len(f.forgotten) {
			in.fail("a Fetch forgets more than %d partitions", fetchedMax)
		}
		if count > 0 {
			f.bytes += len(name) + forgottenBytes*count
		}
		for ; count > 0 && in.err == nil; count-- {
			f.forgotten = append(f.forgotten, topicPartition{topic: name, partition: in.int32()})
		}
		in.skipTags()
	}
}

func (f *fetch) readTopics(in *input) {
	named := map[topicPartition]bool{}
	for topics := in.length(); topics > 0 && in.err == nil; topics-- {
		name := in.text()
		count := in.length()
		if count > fetchedMax-len(f.partitions) {
			in.fail("a Fetch has more than %d partitions", fetchedMax)
		}
		if count > 0 {
			f.bytes += nameCopies*len(name) + fetchedBytes*count
		}
		for ; count > 0 && in.err == nil; count-- {
			p := readFetched(in, f.version, name)
			if named[p.topicPartition] {
				p.err = errFetchedTwice
			}
			named[p.topicPartition] = true
			f.partitions = append(f.partitions, p)
		}
		in.skipTags()
	}
}

// readFetched reads one partition:
//
//	number i32 │ from version 9: leader epoch i32 │ offset i64 │ from version 12: last epoch i32 │
//	from version 5: log start offset i64 │ max bytes i32
func readFetched(in *input, version int16, topic string) *fetched {
	p := &fetched{topicPartition: topicPartition{topic: topic, partition: in.int32()}}
	if version >= 9 {
		in.skip(4)
	}
	p.from = in.int64()
	if version >= 12 {
		in.skip(4)
	}
	if version >= 5 {
		in.skip(8)
	}
	p.bytesMax = int(in.int32())
	in.skipTags()
	return p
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
