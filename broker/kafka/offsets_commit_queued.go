package kafka

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/tracking"
)

// queuedCommits are one or more OffsetCommit requests that follow each other on a connection, and are stored as one.
//
// A connection's requests run one after the other, and each commit waits for a sync. A consumer that commits each record
// asynchronously sends them faster than that. Its heartbeats would wait behind a growing queue, until its session ends.
// So the commits that queue up during one sync share the next. Only each partition's last offset is stored, and all
// get its result: none of them could have been read between the two.
type queuedCommits struct {
	mu       sync.Mutex // guards the fields below; the reader goroutine adds requests until the writer begins
	requests []*kmsg.OffsetCommitRequest
	begun    bool

	// The writer goroutine owns these.
	codes                  map[topicPartition]int16
	requestCount, answered int
}

// add appends a request, unless it needs a sync of its own or comes too late.
func (c *queuedCommits) add(q *kmsg.OffsetCommitRequest) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.begun {
		return false
	}
	first := c.requests[0]
	sameCommitter := q.Group == first.Group && q.MemberID == first.MemberID && q.Generation == first.Generation
	if !sameCommitter || !canShareSync(q) || !canShareSync(first) {
		return false
	}
	c.requests = append(c.requests, q)
	return true
}

// canShareSync reports whether a commit may be hidden by the next one. Overlong metadata must be refused, and a negative
// offset is refused too, or depends on the commit before it.
func canShareSync(q *kmsg.OffsetCommitRequest) bool {
	for _, t := range q.Topics {
		for _, p := range t.Partitions {
			isTooLong := p.Metadata != nil && len(*p.Metadata) > tracking.MetadataLengthMax
			if p.Offset < 0 || isTooLong {
				return false
			}
		}
	}
	return true
}

// answer returns the answer to one of the requests. The first call stores them all.
func (c *queuedCommits) answer(h *handlers, q *kmsg.OffsetCommitRequest) *kmsg.OffsetCommitResponse {
	if c.codes == nil {
		requests := c.begin()
		c.codes = h.offsetCommit(q, lastOffsets(requests, !h.config.PacedCommits))
		c.requestCount = len(requests)
	}
	own := c.storeAlone(h, q)
	a := q.ResponseKind().(*kmsg.OffsetCommitResponse)
	for _, t := range q.Topics {
		answers := make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		for i, p := range t.Partitions {
			at := topicPartition{topic: t.Topic, partition: p.Partition}
			code, isOwn := own[at]
			if !isOwn {
				code = c.codes[at]
			}
			answers[i] = kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code}
		}
		a.Topics = append(a.Topics, kmsg.OffsetCommitResponseTopic{Topic: t.Topic, Partitions: answers})
	}
	if c.answered++; c.answered == c.requestCount {
		c.codes = nil // an idle connection keeps its last commits
	}
	return a
}

// storeAlone stores a request's own offsets in the partitions that had no room for the last metadata, because its own may fit.
func (c *queuedCommits) storeAlone(h *handlers, q *kmsg.OffsetCommitRequest) map[topicPartition]int16 {
	if c.requestCount == 1 {
		return nil
	}
	offsets := lastOffsets([]*kmsg.OffsetCommitRequest{q}, !h.config.PacedCommits)
	offsets = slices.DeleteFunc(offsets, func(o sentOffset) bool { return c.codes[o.topicPartition] != offsetMetadataTooLarge })
	if len(offsets) == 0 {
		return nil
	}
	return h.offsetCommit(q, offsets)
}

func (c *queuedCommits) begin() []*kmsg.OffsetCommitRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.begun = true
	requests := c.requests
	c.requests = nil
	return requests
}
