package whole

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// managedGroup is a group whose offset a tool commits and deletes. A deletion counts as a commit of no position, so the
// rule of K4 applies. The offsets of all other groups must outlast it.
type managedGroup struct {
	app *kafkaApp
	log *commitLog
	// keeper commits once in the same partition.
	keeper *commitLog
}

func newManagedGroup(k *kafkaApp, p topicPartition) *managedGroup {
	m := &managedGroup{app: k, keeper: newCommitLog(fmt.Sprint("keeper-", p.number), p, noPosition)}
	m.rename()
	return m
}

func (m *managedGroup) rename() {
	m.log = newCommitLog(fmt.Sprintf("managed-%x", rand.Uint64()), m.keeper.partition, noPosition)
}

// send draws one of the two calls.
func (m *managedGroup) send(c *kafkaConn) (outcome error, answered bool) {
	if rand.IntN(2) == 0 {
		a, answered := m.app.try(c, &kmsg.DeleteGroupsRequest{Groups: []string{m.log.group}})
		if !answered {
			return nil, false
		}
		return kerr.ErrorForCode(a.(*kmsg.DeleteGroupsResponse).Groups[0].ErrorCode), true
	}
	partitions := []kmsg.OffsetDeleteRequestTopicPartition{{Partition: m.log.partition.number}}
	a, answered := m.app.try(c, &kmsg.OffsetDeleteRequest{Group: m.log.group, Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: managedTopic, Partitions: partitions}}})
	if !answered {
		return nil, false
	}
	got := a.(*kmsg.OffsetDeleteResponse)
	if got.ErrorCode == 0 {
		got.ErrorCode = got.Topics[0].Partitions[0].ErrorCode
	}
	return kerr.ErrorForCode(got.ErrorCode), true
}

// commitAndDelete often commits the same offset again, which a leader must not take for a repetition.
func (m *managedGroup) commitAndDelete(c *kafkaConn) (answered bool) {
	ctx := context.Background()
	if m.keeper.recent(0) == noPosition && !m.keeper.commit(ctx, c, groupPosition{offset: 3, metadata: "kept"}) {
		return false
	}
	if !m.log.commit(ctx, c, groupPosition{offset: 2 + rand.Int64N(2), metadata: anyMetadata()}) {
		m.rename() // that commit may still arrive, which would leave little to check
		return false
	}
	if rand.IntN(3) == 0 {
		return true
	}
	switch outcome, answered := m.send(c); {
	case answered && outcome == nil:
		m.log.attempt(noPosition)
		m.log.acknowledge()
		m.app.events.add("deletions of offsets", 1)
		return m.check(c)
	case !answered, kerr.IsRetriable(outcome):
		m.log.attempt(noPosition)
		m.app.events.add("unanswered deletions of offsets", 1)
		answered = answered && m.check(c)
		m.rename()
		return answered
	case errors.Is(outcome, kerr.GroupIDNotFound):
		m.app.fail("K16: %s is not found, although its commit was acknowledged", m.log.group)
	}
	return true
}

func (m *managedGroup) check(c *kafkaConn) (answered bool) {
	for _, l := range []*commitLog{m.log, m.keeper} {
		judge := l.beginFetch()
		got, answered := fetchPosition(context.Background(), c, l.group, l.partition)
		if !answered {
			return false
		}
		if err := judge(got); err != nil {
			m.app.fail("K16: %v", err)
		}
	}
	return true
}
