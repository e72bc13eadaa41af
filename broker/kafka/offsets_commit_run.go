package kafka

import (
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/tracking"
)

// commitRun is one or more OffsetCommit requests that follow each other on a connection, and are stored as one.
//
// A connection's requests run one after the other, and each commit waits for a sync. A consumer that commits each record
// asynchronously sends them faster than that. Its heartbeats would wait behind a growing queue, until its session ends.
// So the commits that queue up during one sync share the next. Only each partition's last offset is stored, and all
// get its result: none of them could have been read between the two.
type commitRun struct {
	mu       sync.Mutex // guards the fields below; the reader goroutine adds requests until the writer begins
	requests []*kmsg.OffsetCommitRequest
	begun    bool

	// The writer goroutine owns these.
	codes      map[topicPartition]int16
	unanswered int
}

// add appends a request, unless it needs a run of its own or comes too late.
func (r *commitRun) add(q *kmsg.OffsetCommitRequest) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.begun {
		return false
	}
	first := r.requests[0]
	sameCommitter := q.Group == first.Group && q.MemberID == first.MemberID && q.Generation == first.Generation
	if !sameCommitter || !isPlain(q) || !isPlain(first) {
		return false
	}
	r.requests = append(r.requests, q)
	return true
}

// isPlain reports whether no value of a commit can be refused, or depends on the commit before it.
func isPlain(q *kmsg.OffsetCommitRequest) bool {
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			hasLargeMetadata := p.Metadata != nil && len(*p.Metadata) > tracking.SmallMetadataLengthMax
			if p.Offset < 0 || hasLargeMetadata {
				return false
			}
		}
	}
	return true
}

// answer returns the answer to one of the requests. The first call stores them all.
func (r *commitRun) answer(h *handlers, q *kmsg.OffsetCommitRequest) *kmsg.OffsetCommitResponse {
	if r.codes == nil {
		requests := r.begin()
		r.codes = h.offsetCommit(requests)
		r.unanswered = len(requests)
	}
	a := q.ResponseKind().(*kmsg.OffsetCommitResponse)
	for _, t := range q.Topics {
		answers := make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		for i, p := range t.Partitions {
			answers[i].Partition = p.Partition
			answers[i].ErrorCode = r.codes[topicPartition{topic: t.Topic, partition: p.Partition}]
		}
		a.Topics = append(a.Topics, kmsg.OffsetCommitResponseTopic{Topic: t.Topic, Partitions: answers})
	}
	if r.unanswered--; r.unanswered == 0 {
		r.codes = nil // an idle connection keeps its last run
	}
	return a
}

func (r *commitRun) begin() []*kmsg.OffsetCommitRequest {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.begun = true
	requests := r.requests
	r.requests = nil
	return requests
}
