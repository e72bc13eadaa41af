package whole

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has a group of the type connect, which elects the one client that may write. Its scripted members run during
// all faults, and ask random nodes. They keep leaving or vanishing, so the group is empty now and then.

const (
	electionGroup = "workers"
	electors      = 2
)

// election is what those members have been told.
type election struct {
	app *kafkaApp

	mu      sync.Mutex       // guards all below
	leaders map[int32]string // by generation
	newest  int32
}

type elector struct {
	*election
	id         string
	generation int32 // 0 while it must join
}

func (k *kafkaApp) startElection() {
	e := &election{app: k, leaders: map[int32]string{}}
	for range electors {
		go (&elector{election: e}).run()
	}
}

func (e *election) newestGeneration() int32 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.newest
}

// note takes the answer to a join.
func (e *election) note(a *kmsg.JoinGroupResponse) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.newest = max(e.newest, a.Generation)
	if a.LeaderID != a.MemberID {
		return
	}
	if other, has := e.leaders[a.Generation]; has && other != a.MemberID {
		e.app.fail("K18: both %s and %s lead generation %d", other, a.MemberID, a.Generation)
	}
	e.leaders[a.Generation] = a.MemberID
	e.app.events.add("elected leaders", 1)
}

// decree is the assignment of a generation's leader.
func (e *election) decree(generation int32) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return fmt.Sprint(e.leaders[generation], " leads ", generation)
}

// run leaves the member to its session timeout when the run ends.
func (m *elector) run() {
	for !m.app.finishing.Load() {
		c, other := m.app.dialAnyNode(), m.app.dialAnyNode()
		for turn := 0; turn < callsInVisit && m.step(c, other); turn++ {
			time.Sleep(rand.N(heartbeatEvery))
		}
		_ = c.Close() // a request that is in flight may take effect or not
		_ = other.Close()
		time.Sleep(spreadTime)
	}
}

func (m *elector) step(c, other *kafkaConn) (goesOn bool) {
	switch {
	case m.generation == 0:
		return m.join(c, other)
	case rand.IntN(24) > 0:
		code, answered := m.heartbeat(c, m.generation)
		return answered && m.heed("a heartbeat", code)
	case rand.IntN(3) > 0:
		m.app.try(c, &kmsg.LeaveGroupRequest{Group: electionGroup, MemberID: m.id, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id}}})
	}
	m.id = ""
	m.generation = 0
	return false
}

// heartbeat checks that no node confirms a generation once a member has heard of a later one.
func (m *elector) heartbeat(c *kafkaConn, generation int32) (code int16, answered bool) {
	newest := m.newestGeneration()
	a, answered := m.app.try(c, &kmsg.HeartbeatRequest{Group: electionGroup, MemberID: m.id, Generation: generation})
	if !answered {
		return 0, false
	}
	code = a.(*kmsg.HeartbeatResponse).ErrorCode
	if generation < newest {
		m.app.events.add("heartbeats of replaced generations", 1)
		if code == 0 {
			m.app.fail("K18: a node confirms generation %d of %s after generation %d has begun", generation, electionGroup, newest)
		}
	}
	return code, true
}

func (m *elector) join(c, other *kafkaConn) (goesOn bool) {
	newest := m.newestGeneration()
	timeout := int32(shortSession.Milliseconds())
	answer, answered := m.app.try(c, &kmsg.JoinGroupRequest{
		Group: electionGroup, MemberID: m.id, ProtocolType: "connect", SessionTimeoutMillis: timeout, RebalanceTimeoutMillis: timeout,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "sessioned", Metadata: []byte("no subscription")}},
	})
	if !answered {
		return false
	}
	a := answer.(*kmsg.JoinGroupResponse)
	if a.ErrorCode == kerr.MemberIDRequired.Code {
		m.id = a.MemberID
		return true
	}
	if a.ErrorCode != 0 {
		return m.heed("a join", a.ErrorCode)
	}
	if a.Generation < newest {
		m.app.fail("K18: a join gives generation %d of %s after generation %d has begun", a.Generation, electionGroup, newest)
	}
	m.note(a)
	m.id = a.MemberID
	m.generation = a.Generation
	_, answered = m.heartbeat(other, a.Generation-1) // that node may not have heard of the rebalance yet
	return m.sync(c, a.Members) && answered
}

func (m *elector) sync(c *kafkaConn, listed []kmsg.JoinGroupResponseMember) (goesOn bool) {
	q := &kmsg.SyncGroupRequest{Group: electionGroup, MemberID: m.id, Generation: m.generation}
	for _, member := range listed {
		q.GroupAssignment = append(q.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: member.MemberID, MemberAssignment: []byte(m.decree(m.generation))})
	}
	answer, answered := m.app.try(c, q)
	if !answered {
		m.generation = 0
		return false
	}
	a := answer.(*kmsg.SyncGroupResponse)
	if a.ErrorCode != 0 {
		m.generation = 0
	} else if got, want := string(a.MemberAssignment), m.decree(m.generation); got != want {
		m.app.fail("K18: a member of %s gets the assignment %q, not %q", electionGroup, got, want)
	}
	return m.heed("SyncGroup", a.ErrorCode)
}

// heed does what a client does at a code. It returns false if the member must ask another node.
func (m *elector) heed(what string, code int16) (goesOn bool) {
	switch code {
	case 0:
	case kerr.UnknownMemberID.Code:
		m.id = ""
		m.generation = 0
	case kerr.RebalanceInProgress.Code, kerr.IllegalGeneration.Code:
		m.generation = 0
	default:
		if err := kerr.ErrorForCode(code); !kerr.IsRetriable(err) {
			m.app.fail("K5: %s of a member of %s gives an error that ends a client: %v", what, electionGroup, err)
		}
		return false
	}
	return true
}
