package whole

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The files kafka_protocol*.go check K22 to K25, the rules of the consumer protocol. This one has what a client of that
// protocol remembers. It sends nothing, so its callers can lose its answers, delay its requests and choose any node.

// beatingGroup is a group of such clients on one topic.
type beatingGroup struct {
	app         *kafkaApp
	name, topic string
	topicID     [16]byte

	mu      sync.Mutex // guards members, and all their fields
	members []*beater
}

// beater is one client. Like librdkafka, it lists its partitions only after they have changed, or after an error code.
type beater struct {
	group *beatingGroup
	id    string
	beaterLife
	// earlierEpoch is the last one of its previous life, or 0.
	earlierEpoch int32
}

// beaterLife lasts from a join until the client leaves, or is fenced.
type beaterLife struct {
	epoch int32 // 0 until it has joined
	// It goes on reading a partition that is no longer assigned, until stopRevoked.
	assigned, reading, listed []int32
	repeatsFields             bool
	renewed                   time.Time // when it sent its last heartbeat that has succeeded
	// provenEpoch is the highest one under which it has changed the group, so that the catalog knows of it.
	provenEpoch int32
	disasters   int32 // the app's, when it last got a partition

	// overlap says who has got a partition that this member was reading, and overlapAt when.
	overlap   string
	overlapAt time.Time
}

// beat is a heartbeat, with the time when it was made.
type beat struct {
	*kmsg.ConsumerGroupHeartbeatRequest
	made      time.Time
	disasters int32
}

func (g *beatingGroup) add() *beater {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := &beater{group: g, id: fmt.Sprint("chosen-", len(g.members))}
	g.members = append(g.members, m)
	return m
}

// nextBeat joins if that is due.
func (m *beater) nextBeat() beat {
	g := m.group
	g.mu.Lock()
	defer g.mu.Unlock()
	q := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: g.name, MemberID: m.id, MemberEpoch: m.epoch, RebalanceTimeoutMillis: -1}
	sendsAll := m.epoch == 0 || m.repeatsFields
	if sendsAll {
		q.RebalanceTimeoutMillis = int32(lastingSession.Milliseconds())
		q.SubscribedTopicNames = []string{g.topic}
		q.ServerAssignor = new("uniform")
	}
	if sendsAll || !slices.Equal(m.reading, m.listed) {
		q.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		if len(m.reading) > 0 {
			q.Topics = append(q.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: g.topicID, Partitions: slices.Clone(m.reading)})
		}
	}
	return beat{ConsumerGroupHeartbeatRequest: q, made: time.Now(), disasters: g.app.disasters.Load()}
}

// listed returns the partitions in the request's list.
func (b beat) listed() []int32 {
	if len(b.Topics) == 0 {
		return nil
	}
	return b.Topics[0].Partitions
}

// hear takes an answer, and returns its error.
func (m *beater) hear(b beat, a *kmsg.ConsumerGroupHeartbeatResponse) error {
	g := m.group
	g.mu.Lock()
	defer g.mu.Unlock()
	err := kerr.ErrorForCode(a.ErrorCode)
	switch a.ErrorCode {
	case 0:
		m.checkLife(b)
		m.follow(b, a)
	case kerr.NotCoordinator.Code:
		m.repeatsFields = true
	case kerr.FencedMemberEpoch.Code:
		m.endLife()
	default:
		g.app.fail("K5: a member of %s gets an error that ends other clients: %v", g.name, err)
	}
	return err
}

// checkLife follows a heartbeat that has succeeded, and so shows that the member has not been removed.
//
// A removal excuses an overlap, because the client learns of it only later. That is why an overlap is judged here, and not
// when it happens. The pause lets every node hear of the removal.
func (m *beater) checkLife(b beat) {
	g := m.group
	if m.overlap != "" && b.made.Sub(m.overlapAt) >= spreadTime {
		g.app.fail("K22: in %s, %s while %s reads it, and is still a member", g.name, m.overlap, m.id)
	}
	if len(m.reading) > 0 && b.disasters != m.disasters {
		g.app.fail("K8: %s of %s keeps its partitions through a failover or a restore", m.id, g.name)
	}
}

func (m *beater) follow(b beat, a *kmsg.ConsumerGroupHeartbeatResponse) {
	if a.MemberEpoch <= m.earlierEpoch && m.group.app.route == nil { // each site has its own epochs
		m.group.app.fail("K23: %s of %s gets the epoch %d, although an earlier life had %d", m.id, m.group.name, a.MemberEpoch, m.earlierEpoch)
	}
	if a.MemberEpoch > b.MemberEpoch {
		m.provenEpoch = b.MemberEpoch
	}
	if b.Topics != nil {
		m.listed = b.listed()
	}
	m.epoch = a.MemberEpoch
	m.renewed = b.made
	m.repeatsFields = false
	m.assigned = nil
	for _, t := range a.Assignment.Topics {
		m.assigned = slices.Sorted(slices.Values(t.Partitions))
	}
	for _, p := range m.assigned {
		if !slices.Contains(m.reading, p) {
			m.begin(p)
			m.disasters = b.disasters
		}
	}
}

func (m *beater) begin(partition int32) {
	for _, other := range m.group.members {
		isInSession := time.Since(other.renewed) < sessionTimeout
		if isInSession && other.overlap == "" && slices.Contains(other.reading, partition) {
			other.overlap = fmt.Sprintf("%s gets partition %d", m.id, partition)
			other.overlapAt = time.Now()
		}
	}
	m.reading = append(m.reading, partition)
	slices.Sort(m.reading)
	m.group.app.events.add("partitions of scripted heartbeats", 1)
}

func (m *beater) endLife() {
	if m.epoch > 0 {
		m.earlierEpoch = m.epoch
	}
	m.beaterLife = beaterLife{}
}

// stopRevoked stops reading the partitions that are no longer assigned.
func (m *beater) stopRevoked() {
	m.group.mu.Lock()
	defer m.group.mu.Unlock()
	m.reading = slices.Clone(m.assigned)
}

// forget drops all partitions. The next beat then joins anew, under the same id.
func (m *beater) forget() {
	m.group.mu.Lock()
	defer m.group.mu.Unlock()
	m.endLife()
}

// leave returns the request for that.
func (m *beater) leave() *kmsg.ConsumerGroupHeartbeatRequest {
	m.forget()
	return &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: m.group.name, MemberID: m.id, MemberEpoch: -1, RebalanceTimeoutMillis: -1}
}

// life returns a copy.
func (m *beater) life() beaterLife {
	m.group.mu.Lock()
	defer m.group.mu.Unlock()
	life := m.beaterLife
	life.reading = slices.Clone(life.reading)
	return life
}

// mayArrive reports whether a delayed heartbeat must be harmless now.
//
// It need not be if its list lacks a partition that the member reads, and the catalog knows of no later epoch of the
// client. The port can't tell that from a client which has missed its answer, and takes the list.
func (m *beater) mayArrive(delayed beat) bool {
	life := m.life()
	lacks := func(p int32) bool { return !slices.Contains(delayed.listed(), p) }
	isOutdated := delayed.MemberEpoch > 0 && delayed.Topics != nil && slices.ContainsFunc(life.reading, lacks)
	return !isOutdated || delayed.MemberEpoch < life.provenEpoch
}

// commitRequest is a commit under any epoch.
func (m *beater) commitRequest(epoch int32, at partitionOffset) *kmsg.OffsetCommitRequest {
	q := commitRequest(m.group.name, at)
	q.Version = 9
	q.MemberID = m.id
	q.Generation = epoch
	return q
}

// holders returns who reads each partition.
func (g *beatingGroup) holders() map[topicPartition][]*beater {
	g.mu.Lock()
	defer g.mu.Unlock()
	holders := map[topicPartition][]*beater{}
	for _, m := range g.members {
		for _, number := range m.reading {
			p := topicPartition{topic: g.topic, number: number}
			holders[p] = append(holders[p], m)
		}
	}
	return holders
}

func oneIn(n int) bool { return rand.IntN(n) == 0 }
