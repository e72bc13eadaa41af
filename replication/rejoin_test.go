package replication

import (
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/replication/protocol"
)

var (
	learner      = protocol.Member{Node: "n3", Learner: true, NonVoting: true, Registration: 3}
	learnerAdded = protocol.Configuration{Version: 3, Members: []protocol.Member{{Node: "n1"}, {Node: "n2"}, learner}}
)

// An undelete under a new name closes and reopens a replica while its links stay up.
func TestRejoin_reopenedFollowerCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		leader, follower := c.lead(1, "n1", "n2", "n3"), c.nodes["n3"]
		c.agree(leader, "n3")

		follower.must(follower.node.Retire(follower.context(), streamUnderTest))
		leader.publish(leader.declare("p"), message{id: 1, body: "a"})
		var err error
		follower.replica, err = follower.node.Open(follower.stream, false)
		follower.must(err)
		c.agree(leader, "n3")
	})
}

// A replica is removed and added again. The leader applies the changes before the follower does.
func TestRejoin_replacedFollowerCatchesUp(t *testing.T) {
	removed := protocol.Configuration{Version: 2, Members: learnerAdded.Members[:2]}
	for name, seen := range map[string][]protocol.Configuration{
		"the leader misses the removal":                   {learnerAdded},
		"the leader opens a session with the old replica": {removed, learnerAdded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				// A link drops the refusal of a node that has no replica in the metadata.
				c.drops = func(m *protocol.Message) bool { return m.Kind == protocol.MsgRefuse }
				leader, follower := c.lead(1, "n1", "n2", "n3"), c.nodes["n3"]
				leader.publish(leader.declare("p"), message{id: 1, body: "a"})
				for _, config := range seen {
					leader.must(leader.node.Configure(leader.context(), streamUnderTest, config))
				}
				synctest.Wait()

				follower.must(follower.node.Remove(follower.context(), streamUnderTest))
				var err error
				follower.replica, err = follower.node.Join(follower.stream, 1, learner.Registration)
				follower.must(err)
				c.agree(leader, "n3")
				c.awaitPromotion()
			})
		})
	}
}

// Both replicas miss the removal, but the link drops the follower's acks while it lasts.
func TestRejoin_newRegistrationRepeatsLostAcks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		leader, follower := c.lead(1, "n1", "n2", "n3"), c.nodes["n3"]
		synctest.Wait()
		protocolLeader, _ := leader.replica.core.run.protocol.Leading()
		session := protocolLeader.Peers()[1].Session()
		c.mu.Lock()
		c.drops = func(m *protocol.Message) bool { return m.Kind == protocol.MsgAck && m.Session == session }
		c.mu.Unlock()
		leader.publish(leader.declare("p"), message{id: 1, body: "a"})
		c.agree(leader, "n3")

		follower.must(follower.node.Registered(follower.context(), streamUnderTest, 1, learner.Registration))
		synctest.Wait()
		leader.must(leader.node.Configure(leader.context(), streamUnderTest, learnerAdded))
		c.awaitPromotion()
	})
}

// A node with a full disk drops chunks once other streams have used up its memory for them.
func TestRejoin_droppedChunksAreSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newShortDisks(t)
		leader, follower := s.lead(1, "n1", "n2", "n3"), s.nodes["n3"]
		s.agree(leader, "n3")
		s.leave("n3", 1<<20-1)
		follower.node.parked.Add(parkedBytesMax)
		p := leader.declare("")
		for i := range uint64(5) {
			leader.publish(p, numbered(10*i+1, 10, 1000)...)
		}
		synctest.Wait()
		if n := len(follower.replica.peers.parked); n > 1 {
			t.Errorf("%d frames are parked beyond the limit", n)
		}

		s.leave("n3", 4<<20)
		s.agree(leader, "n3")
		if n := follower.node.parked.Load() - parkedBytesMax; n != 0 {
			t.Errorf("%d bytes are still parked", n)
		}
	})
}

func (c *cluster) awaitPromotion() {
	c.t.Helper()
	until(c.t, "the leader proposes a promotion", func() bool {
		return len(c.proposals) > 0 && (<-c.proposals).Kind == protocol.ProposePromote
	})
}
