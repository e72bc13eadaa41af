package kafka

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

type fetchedOffset = kmsg.OffsetFetchResponseTopicPartition

// fetchedMetadataBytesMax bounds the metadata in one answer, which may be a thousand times larger than its request.
// It holds full values for four of the largest topics.
const fetchedMetadataBytesMax = 16 << 20

var errFetchedMetadata = refuse(offsetMetadataTooLarge, "the offsets of one request may have %d bytes of metadata: ask for fewer partitions", fetchedMetadataBytesMax)

// offsetFetch writes the answer. How much metadata it has is known only once the leaders have answered. So the first
// attempt keeps only a small amount, and counts the rest. If there is more, it reserves that, and asks again.
func (h *handlers) offsetFetch(q *kmsg.OffsetFetchRequest, out *output, correlation int32) error {
	granted := make(chan struct{}, 1)
	claim := h.client.Account().ClaimForLists(granted)
	defer claim.Release()
	for room := admission.TightBytes; ; {
		metadata := &fetchedMetadata{room: int64(room)}
		a := h.fetchOffsets(q, metadata)
		found := int(metadata.bytes.Load())
		if found <= room || a.ErrorCode != 0 {
			return cmp.Or(out.answerOffsets(correlation, a, claim), h.followSwitch(a))
		}
		room = min(2*found, fetchedMetadataBytesMax) // commits may add some meanwhile
		for !claim.Reserve(nil, room) {
			select {
			case <-granted:
			case <-h.client.Waiter().Closed:
				return wait.ErrClosed
			}
		}
		claim.Excuse()
	}
}

// fetchedMetadata counts the metadata of one answer, which keeps those that fit its room.
type fetchedMetadata struct {
	bytes atomic.Int64
	room  int64
}

func (h *handlers) fetchOffsets(q *kmsg.OffsetFetchRequest, metadata *fetchedMetadata) *kmsg.OffsetFetchResponse {
	a := q.ResponseKind().(*kmsg.OffsetFetchResponse)
	topics := q.Topics
	all := topics == nil
	if all {
		topics = h.allPartitions()
	}
	leaders := &leaders{client: h.client}
	catchUp := sync.OnceValue(h.client.CatchUp)
	invalid := checkGroupID(q.Group)
	noMetadata := new("")
	var tasks []func()
	for _, t := range topics {
		answers := make([]fetchedOffset, len(t.Partitions))
		a.Topics = append(a.Topics, kmsg.OffsetFetchResponseTopic{Topic: t.Topic, Partitions: answers})
		for i, partition := range t.Partitions {
			p := &answers[i]
			*p = fetchedOffset{Partition: partition, Offset: noOffset, LeaderEpoch: -1, Metadata: noMetadata}
			stream, err := h.surelyToRead(topicPartition{topic: t.Topic, partition: partition}, catchUp)
			switch err = cmp.Or(invalid, err); {
			case err == nil:
				tasks = append(tasks, func() { h.fetchOffset(leaders, stream, q.Group, p, metadata) })
			case !errors.Is(err, errUnknownTopic): // as on Kafka, an unknown partition just has no offset
				p.ErrorCode = codeOf(err, coordinatorLoadInProgress)
			}
		}
	}
	runAll(tasks)
	a.ErrorCode = codeOf(invalid, invalidGroupID)
	if metadata.bytes.Load() > fetchedMetadataBytesMax {
		h.client.Warn(errFetchedMetadata, "group", q.Group)
		failTogether(a, offsetMetadataTooLarge)
	}
	failTogether(a, coordinatorLoadInProgress)
	if all {
		dropPartitionsWithoutOffset(a)
	}
	return a
}

func (h *handlers) allPartitions() (list []kmsg.OffsetFetchRequestTopic) {
	for _, name := range h.topics.all() {
		asked := kmsg.OffsetFetchRequestTopic{Topic: name}
		t, _ := h.topics.find(name) // one that has just been deleted has no streams
		for i, stream := range t.Streams {
			if h.client.May(catalog.Read, stream) { // the client has not asked for the others, so they are no refusal to log
				asked.Partitions = append(asked.Partitions, int32(i))
			}
		}
		list = append(list, asked)
	}
	return list
}

func (h *handlers) fetchOffset(leaders *leaders, stream *catalog.Stream, group string, p *fetchedOffset, all *fetchedMetadata) {
	var metadata string
	err := leaders.ask(stream, func(leader *route.Target) (err error) {
		p.Offset, metadata, err = h.position(leader, group)
		return err
	})
	p.ErrorCode = codeOf(err, coordinatorLoadInProgress)
	metadata = asJavaText(metadata)
	switch {
	case metadata == "" || h.config.PacedCommits: // paced commits don't replace it, so it may be outdated
	case all.bytes.Add(int64(len(metadata))) > all.room:
		p.ErrorCode = offsetMetadataTooLarge
	default:
		p.Metadata = &metadata
	}
}

// position returns where a group goes on; see tracking.Position. It returns the metadata only with the offset of its
// commit, because clients count their finished records from there.
func (h *handlers) position(leader *route.Target, group string) (offset int64, metadata string, err error) {
	if err := leader.Confirm(); err != nil {
		return noOffset, "", err
	}
	var committed route.Committed
	query := func(name string) (_ chunk.Offset, _ bool, err error) {
		if name != group {
			return leader.QueryOffset(name)
		}
		committed, err = leader.QueryCommit(name)
		return committed.Offset, committed.Known, err
	}
	p, err := tracking.QueryPosition(query, group, h.client.Broker().Untracked(group))
	stored, known := p.WithStart()
	next := tracking.After(stored)
	switch {
	case err != nil, !known, next > math.MaxInt64: // operators exempt a partition with the highest number
		return noOffset, "", err
	case stored == tracking.AtStart: // retention may have deleted offset 0, and "out of range" would skip the rest too
		next, _, err = visibleRange(leader)
	}
	if err != nil || next != tracking.After(committed.Offset) {
		return int64(next), "", err
	}
	return int64(next), committed.Metadata, nil
}

// failTogether spreads a partition's failure to the whole answer. Some clients read only its code, and others only the
// partitions' codes. Either would take a bare -1 for "no offset".
func failTogether(a *kmsg.OffsetFetchResponse, code int16) {
	hasFailed := func(t kmsg.OffsetFetchResponseTopic) bool {
		return slices.ContainsFunc(t.Partitions, func(p fetchedOffset) bool { return p.ErrorCode == code })
	}
	if !slices.ContainsFunc(a.Topics, hasFailed) {
		return
	}
	a.ErrorCode = code
	noMetadata := new("")
	for _, t := range a.Topics {
		for i := range t.Partitions {
			t.Partitions[i].ErrorCode = code
			t.Partitions[i].Offset = noOffset
			t.Partitions[i].Metadata = noMetadata
		}
	}
}

func dropPartitionsWithoutOffset(a *kmsg.OffsetFetchResponse) {
	for i, t := range a.Topics {
		a.Topics[i].Partitions = slices.DeleteFunc(t.Partitions, func(p fetchedOffset) bool { return p.Offset == noOffset })
	}
	a.Topics = slices.DeleteFunc(a.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return len(t.Partitions) == 0 })
}
