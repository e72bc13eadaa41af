package kafka

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// renewEvery bounds how often a connection's commits count as a heartbeat, which costs a walk of the member's partitions.
const renewEvery = time.Second

// committer decides which offsets of a commit are stored:
//
//	                                  the partition has members     it has none
//	a member that holds it            stored
//	another living member             dropped, with code 0          stored
//	no member id                      errUnknownMember              stored
//	an unknown or replaced member     refused                       refused
//
// Many applications commit every partition that they ever held. An error would make them join again for ever. For the
// same reason, a living member's commit of a deleted partition is dropped too.
type committer struct {
	*caller
	isMember bool  // the request has a member id
	err      error // refuses the whole request
}

func (h *handlers) committer(q *kmsg.OffsetCommitRequest) committer {
	c := committer{caller: h.caller(q.Group, parseMemberID(q.MemberID)), isMember: q.MemberID != "", err: checkGroupID(q.Group)}
	if c.err != nil || !c.isMember {
		return c
	}
	view, m, err := c.findAfterJoin(q.Generation)
	c.err = err
	if err == nil && time.Since(h.renewed) >= renewEvery { // as on Kafka; KafkaJS sends no heartbeat during a batch
		h.renewed = time.Now()
		h.keepAlive(view, c.ref, m)
	}
	return c
}

// mayStore must be called anew for each leader that is found. The catalog removes a member in the very step that
// makes its position void, so a member that is still there has read the timeline of that leader.
func (c committer) mayStore(at topicPartition, stream *catalog.Stream) (bool, error) {
	hasMembers := func() bool {
		_, exists := c.client.Directory().View().Group(stream.VHost, stream.Name, c.ref.Group)
		return exists
	}
	if c.isMember {
		m, err := c.findIn(c.client.Directory().View())
		if err != nil {
			return false, err
		}
		return m.Held.Has(at.topic, at.partition) || !hasMembers(), nil
	}
	if !hasMembers() {
		return true, nil
	}
	if err := c.catchUp(); err != nil { // its last member may just have left
		return false, err
	}
	if hasMembers() {
		return false, errUnknownMember
	}
	return true, nil
}
