package kafka

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

type (
	askedGroup    = kmsg.OffsetFetchRequestGroup // without topics, it asks for all
	fetchedGroup  = kmsg.OffsetFetchResponseGroup
	fetchedTopic  = kmsg.OffsetFetchResponseGroupTopic
	fetchedOffset = kmsg.OffsetFetchResponseGroupTopicPartition
)

const (
	// fetchedBytesMax bounds what an answer has beyond the partitions that its request names, which may be a thousand
	// times larger than the request. It holds full metadata for four of the largest topics.
	fetchedBytesMax = 16 << 20
	// fetchedEntryBytes is the memory of a topic or partition in an answer.
	fetchedEntryBytes = 80
)

var errFetchedMetadata = refuse(offsetMetadataTooLarge, "the offsets of one request may have %d bytes of metadata: ask for fewer partitions", fetchedBytesMax)

// offsetFetch writes the answer. How large that is, is known only once the leaders have answered. So the first attempt
// keeps only a small amount of metadata, and counts the rest. If there is more, it reserves that, and asks again.
func (h *handlers) offsetFetch(q *kmsg.OffsetFetchRequest, out *output, correlation int32) error {
	granted := make(chan struct{}, 1)
	reservation := h.client.Account().ReservationForLists(granted)
	defer reservation.Release()
	groups := askedGroups(q)
	for room := admission.TightBytes; ; {
		f := h.newOffsetFetch(room)
		a := &kmsg.OffsetFetchResponse{Version: q.Version}
		for _, g := range groups {
			a.Groups = append(a.Groups, h.fetchOffsets(g, f))
		}
		found := int(f.bytes.Load())
		if found <= room {
			return cmp.Or(out.answerOffsets(correlation, a, reservation), h.followSwitch(a))
		}
		room = min(2*found, fetchedBytesMax) // commits may add some meanwhile
		for !reservation.Reserve(nil, room) {
			select {
			case <-granted:
			case <-h.client.Waiter().Closed:
				return wait.ErrClosed
			}
		}
		reservation.Excuse()
	}
}

// askedGroups returns each group of a request once, with all that is asked about it.
func askedGroups(q *kmsg.OffsetFetchRequest) (groups []askedGroup) {
	if q.Version < 8 {
		g := askedGroup{Group: q.Group}
		if q.Topics != nil {
			g.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(q.Topics))
		}
		for i, t := range q.Topics {
			g.Topics[i] = kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions}
		}
		return []askedGroup{g}
	}
	places := map[string]int{}
	for _, g := range q.Groups {
		i, repeated := places[g.Group]
		switch {
		case !repeated:
			places[g.Group] = len(groups)
			groups = append(groups, g)
		case g.Topics == nil || groups[i].Topics == nil:
			groups[i].Topics = nil
		default:
			groups[i].Topics = append(groups[i].Topics, g.Topics...)
		}
	}
	return groups
}

// offsetFetch is one attempt at an answer. It has what the groups share.
type offsetFetch struct {
	leaders  *leaders
	catchUp  func() error
	finder   func() offsetFinder
	deadline time.Time // for the start of another group

	// bytes counts the metadata, and the entries of all but the first group that has asked for all topics. The answer keeps
	// what fits the room.
	bytes     atomic.Int64
	room      int64
	listedAll bool // that first group has been answered
}

func (h *handlers) newOffsetFetch(room int) *offsetFetch {
	return &offsetFetch{
		leaders: &leaders{client: h.client}, catchUp: sync.OnceValue(h.client.CatchUp), finder: sync.OnceValue(h.newOffsetFinder),
		deadline: time.Now().Add(h.client.Config().RequestTimeout), room: int64(room),
	}
}

// fetchOffsets answers for one group. If the earlier ones have used up the answer's time or size, it gets a code at which
// clients ask again.
func (h *handlers) fetchOffsets(g askedGroup, f *offsetFetch) fetchedGroup {
	if time.Now().After(f.deadline) {
		return fetchedGroup{Group: g.Group, ErrorCode: coordinatorLoadInProgress}
	}
	h.fenced.noteOffsetFetch(g.Group)
	all := g.Topics == nil
	if all {
		g.Topics = h.partitionsToAsk(f.finder(), g.Group)
	}
	before := f.bytes.Load()
	a := h.askLeadersForOffsets(g, f)
	if f.bytes.Load()-before > fetchedBytesMax {
		h.client.Warn(errFetchedMetadata, "group", g.Group)
		failTogether(&a, offsetMetadataTooLarge)
	}
	failTogether(&a, coordinatorLoadInProgress)
	if all {
		entries := dropPartitionsWithoutOffset(&a)
		if f.listedAll {
			f.bytes.Add(int64(entries * fetchedEntryBytes))
		}
		f.listedAll = true
	}
	switch bytes := f.bytes.Load(); {
	case a.ErrorCode != 0: // it has kept nothing
		f.bytes.Store(before)
	case bytes > fetchedBytesMax:
		f.bytes.Store(before)
		return fetchedGroup{Group: g.Group, ErrorCode: coordinatorLoadInProgress}
	case bytes > f.room: // another attempt follows
		a.Topics = nil
	}
	return a
}

func (h *handlers) askLeadersForOffsets(g askedGroup, f *offsetFetch) fetchedGroup {
	invalid := checkGroupID(g.Group)
	a := fetchedGroup{Group: g.Group, ErrorCode: codeOf(invalid, invalidGroupID)}
	noMetadata := new("")
	var tasks []func()
	for _, t := range g.Topics {
		answers := make([]fetchedOffset, len(t.Partitions))
		a.Topics = append(a.Topics, fetchedTopic{Topic: t.Topic, Partitions: answers})
		for i, partition := range t.Partitions {
			p := &answers[i]
			*p = fetchedOffset{Partition: partition, Offset: noOffset, LeaderEpoch: -1, Metadata: noMetadata}
			stream, err := h.surelyToRead(topicPartition{topic: t.Topic, partition: partition}, f.catchUp)
			switch err = cmp.Or(invalid, err); {
			case err == nil:
				tasks = append(tasks, func() { h.fetchOffset(stream, g.Group, p, f) })
			case !errors.Is(err, errUnknownTopic): // as on Kafka, an unknown partition just has no offset
				p.ErrorCode = codeOf(err, coordinatorLoadInProgress)
			}
		}
	}
	runAll(tasks)
	return a
}

func (h *handlers) fetchOffset(stream *catalog.Stream, group string, p *fetchedOffset, f *offsetFetch) {
	var metadata string
	err := f.leaders.ask(stream, func(leader *route.Target) (err error) {
		p.Offset, metadata, err = h.position(leader, group)
		return err
	})
	p.ErrorCode = codeOf(err, coordinatorLoadInProgress)
	metadata = asJavaText(metadata)
	switch {
	case metadata == "" || h.config.PacedCommits: // paced commits don't replace it, so it may be outdated
	case f.bytes.Add(int64(len(metadata))) > f.room:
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
	var committed route.OffsetCommit
	query := func(name string) (_ chunk.Offset, _ bool, err error) {
		if name != group {
			return leader.QueryOffset(name)
		}
		committed, err = leader.QueryOffsetCommit(name)
		return committed.Offset, committed.Known, err
	}
	var p tracking.Position
	if p.Offset, p.Stored, err = query(group); err == nil && p.NeedsStart() { // the usual offset needs no second query
		p, err = tracking.QueryPosition(query, group, h.client.Broker().Untracked(group))
	}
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

// failTogether spreads a partition's failure to its whole group. Some clients read only its code, and others only the
// partitions' codes. Either would take a bare -1 for "no offset".
func failTogether(a *fetchedGroup, code int16) {
	hasFailed := func(t fetchedTopic) bool {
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

// dropPartitionsWithoutOffset frees their memory too. It returns how many topics and partitions are left.
func dropPartitionsWithoutOffset(a *fetchedGroup) (entries int) {
	var kept []fetchedTopic
	for _, t := range a.Topics {
		t.Partitions = slices.Clone(slices.DeleteFunc(t.Partitions, func(p fetchedOffset) bool { return p.Offset == noOffset }))
		if len(t.Partitions) > 0 {
			kept = append(kept, t)
			entries += 1 + len(t.Partitions)
		}
	}
	a.Topics = kept
	return entries
}
