package stream

import (
	"errors"
	"sync"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// member is a single active consumer: a subscription that belongs to a group. The catalog decides
// which member is active, and so gives each a role. The member's stage says how far its client has
// followed that decision. An activation is one period as the active member. Whenever the group changes,
// reconcile moves the stage towards the role:
//
//	          role active: ConsumerUpdate(1)        answer: attach a reader
//	waiting ──────────────────────────→ activating ────────────────────→ active
//	   ↑                                    │ role lost or revoked:         │
//	   │ answer: propose "stopped"          │ ConsumerUpdate(0)             │
//	   └────────────────── stopping ←───────┴───────────────────────────────┘
//
// Two members never read at once. Deliveries end before the member is told to stop. The catalog
// activates the next one only after this one has answered or its connection has ended. For a node
// that is cut off, see groups.isStale. For a client that subscribes again, see catalog.Instance.
type member struct {
	sub         *subscription
	group       catalog.GroupRef
	id          catalog.MemberID
	instance    catalog.Instance
	partition   int
	spec        wire.OffsetSpec // from Subscribe
	awaitsJoins bool            // see library.joinsFirst

	directory broker.Directory
	out       *outbox
	updates   *consumerUpdates
	fail      func(cause error) // drops the subscription
	replaced  func(*member)     // closes the connection

	mu      sync.Mutex // guards the fields below
	stage   memberStage
	revoked uint64 // catalog.Member.Revoked when the last activation began
	started bool   // Subscribe is answered, so ConsumerUpdates may follow
	ended   bool   // the subscription has lost its id
	// proposing is true while a change is on its way to the metadata. No activation or other change
	// begins meanwhile, so a delayed change can't apply to a later state.
	proposing bool
	// correlation identifies the pending ConsumerUpdate, and due is its deadline. due is zero if none is pending.
	correlation uint32
	due         time.Time
	askedAt     time.Time // of the last ConsumerUpdate
	// endAtJoin is the stream's end at Subscribe, until the activation that began with the join is answered or lost. Otherwise
	// it is route.AtEnd, because another member may have read on.
	endAtJoin chunk.Offset
	// zeroPostponed means that the group's first store waits for a member's start; see offsets_zero.go.
	zeroPostponed bool
	// reading is true from the stage active until the member has stopped. An activation may end before that stage.
	reading bool
}

type memberStage uint8

const (
	waiting memberStage = iota
	activating
	active
	stopping
)

func (m *member) change(do catalog.GroupAct) catalog.GroupChange {
	change := catalog.GroupChange{Do: do, Group: m.group, Partition: m.partition, Member: m.id}
	if do == catalog.Join && m.instance.ID != "" {
		change.Instance = m.instance
	}
	return change
}

// start allows ConsumerUpdates. Call it after the answer to Subscribe is written.
func (m *member) start() {
	m.mu.Lock()
	m.started = true
	m.mu.Unlock()
	m.reconcile()
}

// end forbids further steps, and stops waiting for the client's answer.
func (m *member) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ended = true
	m.cancelUpdateLocked()
}

func (m *member) lastAsked() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.askedAt
}

func (m *member) setEnd(end chunk.Offset) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.endAtJoin = end
}

// takeEnd returns what "next" means in the member's answer.
func (m *member) takeEnd() chunk.Offset {
	m.mu.Lock()
	defer m.mu.Unlock()
	end := m.endAtJoin
	m.endAtJoin = route.AtEnd
	return end
}

func (m *member) isActive() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stage == active
}

// entry returns the member's catalog entry. A member that is presumed down, because its node was
// out of contact for too long, counts as Waiting.
func (m *member) entry() (entry catalog.Member, present bool) {
	if g, ok := m.directory.View().Group(m.group.VHost, m.group.Stream, m.group.Name); ok {
		entry, present = g.Member(m.id)
	}
	if entry.Reach == catalog.PresumedDown {
		entry.Role = catalog.Waiting // the group has gone on without this node
	}
	return entry, present
}

// staysActiveLocked reports whether the member is still in the activation that it last began. If another
// member may have read meanwhile, this one must stop, and name a new position for its next activation.
func (m *member) staysActiveLocked(entry catalog.Member) bool {
	return entry.Role == catalog.Active && entry.Revoked == m.revoked && !m.sub.use.reads.inEffect()
}

// reconcile takes the next step from the member's stage towards its role. It compares only the present
// states, so it may be called at any time, and misses nothing if the catalog skips a state.
//
//	stage                role Active         role Stopping       role Waiting
//	waiting              ConsumerUpdate(1)   propose Stopped     nothing
//	activating, active   nothing             ConsumerUpdate(0)   ConsumerUpdate(0)
//	stopping             nothing, until the client has answered and the stage is waiting
//
// So a handover takes two calls. The first ends the deliveries and tells the client, which may then
// store its offset. Only the second, after the client's answer, tells the catalog. If the catalog
// heard first, it would activate the next member while this one still works on its messages.
//
// Four cases lie outside the table:
//
//   - The role is Active, but the catalog has revoked an activation since this one began. That happens when
//     the group goes on without the member's answer, as while its node is cut off. Another member may
//     have read meanwhile, so this one stops, and is then activated again to name a new position.
//   - The member is paused, because its user has lost the permission to read. It stops, and then
//     leaves the group, so that it does not keep the partition from a member that may read.
//   - The catalog lacks the member, because it has removed or replaced it, or because a pause is over.
//     The member stops if it has an activation, and joins again.
//   - The member joined before all nodes could store its instance, the id of its running consumer. It
//     joins again to add that.
//
// While a proposal is on its way, only a stop may begin. A delayed Stopped or Leave could otherwise
// end a later activation while the member reads. A stop is always safe, and must not wait for the metadata.
func (m *member) reconcile() {
	var unused *segstore.Reader
	var proposal catalog.GroupAct
	m.mu.Lock()
	_, exists := m.directory.View().Incarnation(m.sub.use.stream.Incarnation)
	if m.ended || !m.started || !exists { // a deleted stream needs no ConsumerUpdate
		m.mu.Unlock()
		return
	}
	entry, present := m.entry()
	paused := m.sub.use.reads.inEffect()
	activated := m.stage == activating || m.stage == active
	staysActive := m.staysActiveLocked(entry)
	if !staysActive {
		m.endAtJoin = route.AtEnd
	}
	switch {
	case activated && !staysActive:
		unused = m.sendUpdateLocked(false)
	case m.proposing || m.stage != waiting || !present:
		// The remaining cases are for a waiting member of the group with no proposal on its way.
	case paused:
		proposal = catalog.Leave
	case entry.Role == catalog.Active:
		m.revoked = entry.Revoked
		m.sendUpdateLocked(true)
	case entry.Role == catalog.Stopping:
		proposal = catalog.Stopped
	}
	if !present && !m.proposing && !paused {
		proposal = catalog.Join
	}
	m.proposing = m.proposing || proposal != ""
	m.mu.Unlock()
	if unused != nil {
		unused.Close()
	}
	if proposal != "" {
		m.propose(proposal)
	}
}

// propose sends a change to the metadata, and reconciles again after the answer.
func (m *member) propose(do catalog.GroupAct) {
	m.directory.ChangeGroups([]catalog.GroupChange{m.change(do)}, func(_ int, err error) {
		m.mu.Lock()
		m.proposing = false
		ended := m.ended
		m.mu.Unlock()
		switch {
		case errors.Is(err, catalog.ErrMemberReplaced) && !ended:
			m.replaced(m)
		case err != nil && do == catalog.Join:
			m.fail(err)
		default:
			m.reconcile()
		}
	})
}

// sendUpdateLocked sends a ConsumerUpdate. It returns a reader for the caller to close, or nil.
func (m *member) sendUpdateLocked(activate bool) (unused *segstore.Reader) {
	m.cancelUpdateLocked()
	m.correlation, m.due = m.updates.expect(m)
	m.askedAt = time.Now()
	update := &wire.ConsumerUpdate{Correlation: m.correlation, SubscriptionID: m.sub.id, Active: activate}
	if activate {
		m.stage = activating
		m.out.answer(update)
		return nil
	}
	m.stage = stopping
	return m.out.deactivate(m.sub, update)
}

// cancelUpdateLocked stops waiting for the answer to the pending ConsumerUpdate, if there is one.
func (m *member) cancelUpdateLocked() {
	if !m.due.IsZero() {
		m.updates.forget(m.correlation)
		m.due = time.Time{}
	}
}

// answered takes the answer to a ConsumerUpdate, and returns the stage that it ends. ok is false if
// that update is not pending any more. It is also false for a guessed answer to an update that is
// not sent yet, since the member is still reading.
func (m *member) answered(correlation uint32) (stage memberStage, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.due.IsZero() || m.correlation != correlation || m.out.owesStopNotice(m.sub) {
		return m.stage, false
	}
	m.cancelUpdateLocked()
	return m.stage, true
}

// stopped moves the member from the stage stopping to waiting. reconcile ignores a stopping member, so the member
// can't become active again before this call.
func (m *member) stopped() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stage = waiting
	m.reading = false
}

// activate starts deliveries from a reader. If it returns false, the caller closes the reader.
func (m *member) activate(reader *segstore.Reader, at route.Start) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if entry, _ := m.entry(); m.ended || m.stage != activating || !m.staysActiveLocked(entry) {
		return false
	}
	m.stage = active
	m.reading = true
	return m.out.activate(m.sub, reader, at)
}

// expire reports a member whose answer is overdue.
func (m *member) expire(now time.Time) {
	m.mu.Lock()
	overdue := !m.due.IsZero() && now.After(m.due)
	if overdue {
		m.cancelUpdateLocked()
	}
	m.mu.Unlock()
	if overdue {
		m.updates.overdue(m)
	}
}

// consumerUpdates are the ConsumerUpdates of one connection that await an answer.
type consumerUpdates struct {
	timeout time.Duration
	overdue func(*member) // is called for a member that has not answered in time

	mu      sync.Mutex         // guards the fields below
	pending map[uint32]*member // by correlation id
	next    uint32
}

// expect registers a member's next ConsumerUpdate.
func (u *consumerUpdates) expect(m *member) (correlation uint32, due time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	correlation = u.next
	u.next++
	u.pending[correlation] = m
	return correlation, time.Now().Add(u.timeout)
}

func (u *consumerUpdates) forget(correlation uint32) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.pending, correlation)
}

// find returns the member that an update was sent for, or nil.
func (u *consumerUpdates) find(correlation uint32) *member {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.pending[correlation]
}
