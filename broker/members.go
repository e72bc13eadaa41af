package broker

import (
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/wire"
)

// member is a single active consumer: a subscription that belongs to a group. The catalog decides
// which member is active. Whenever the group changes, reconcile moves the member towards its role:
//
//	          role active: ConsumerUpdate(1)        answer: attach a reader
//	waiting ──────────────────────────→ activating ────────────────────→ active
//	   ↑                                    │ role not active:              │
//	   │ answer: propose "stopped"          │ ConsumerUpdate(0)             │
//	   └────────────────── stopping ←───────┴───────────────────────────────┘
//
// Two members never read at once. Deliveries end before the member is told to stop. The catalog
// activates the next one only after this one has answered or its connection has ended. For a node
// that is cut off, see groups.isStale.
type member struct {
	sub       *subscription
	group     catalog.GroupRef
	id        catalog.MemberID
	partition int
	spec      wire.OffsetSpec // from Subscribe

	// Guarded by session.mu.
	stage   memberStage
	started bool // Subscribe is answered, so ConsumerUpdates may follow
	// proposing is true while a change is on its way to the metadata. No activation or other change
	// begins meanwhile, so a delayed change can't apply to a later state.
	proposing bool
	// correlation identifies the pending ConsumerUpdate, and due is its deadline. due is zero if none is pending.
	correlation uint32
	due         time.Time
}

type memberStage uint8

const (
	waiting memberStage = iota
	activating
	active
	stopping
)

var (
	errGroupUnknown = errors.New("the metadata did not say in time whether the consumer is in its group")
	errNoUpdate     = errors.New("the client did not answer ConsumerUpdate")
)

func newMember(sub *subscription, q *wire.Subscribe) (*member, error) {
	s := sub.session
	name, named := q.Properties.Get(propertyName)
	if !named {
		return nil, errNameMissing
	}
	if err := catalog.GroupName(name); err != nil {
		return nil, err
	}
	m := &member{
		sub: sub, partition: catalog.Plain, spec: q.Offset,
		group: catalog.GroupRef{VHost: s.access.vhost, Stream: q.Stream, Name: name},
		id:    catalog.MemberAt(s.config.NodeName, s.name, q.SubscriptionID),
	}
	if super, ok := q.Properties.Get(propertySuperStream); ok {
		m.partition = s.broker.directory.View().PartitionIndex(s.access.vhost, super, q.Stream)
	}
	return m, nil
}

func (m *member) change(do catalog.GroupAct) catalog.GroupChange {
	return catalog.GroupChange{Do: do, Group: m.group, Partition: m.partition, Member: m.id}
}

// join adds a new member to its group. errGroupUnknown must end the connection, because this node
// and the catalog could otherwise disagree about the members.
func (m *member) join() error {
	s := m.sub.session
	answer := make(chan error, 1)
	s.broker.groups.add(m)
	s.broker.directory.ChangeGroups([]catalog.GroupChange{m.change(catalog.Join)}, func(_ int, err error) { answer <- err })
	err, interrupted := wait.For(&s.waiter, answer, time.After(s.config.RequestTimeout))
	_, refused := errors.AsType[*catalog.Refusal](err)
	switch {
	case errors.Is(interrupted, wait.ErrTimeout):
		return errGroupUnknown
	case interrupted != nil:
		return interrupted
	case refused:
		s.broker.groups.remove(m)
		if s.subscriptions.take(m.sub) {
			m.sub.release()
		}
		return err
	case err != nil:
		return fmt.Errorf("%w: %w", errGroupUnknown, err)
	case s.subscriptions.find(m.sub.id) != m.sub: // it was dropped during the wait
		if _, exists := s.broker.directory.View().Incarnation(m.sub.use.stream.Incarnation); exists {
			return route.ErrUnavailable // for example, the replica has moved; the client may retry
		}
		return route.ErrStreamMissing
	}
	return nil
}

// start allows ConsumerUpdates. Call it after the answer to Subscribe is queued.
func (m *member) start() {
	m.sub.session.mu.Lock()
	m.started = true
	m.sub.session.mu.Unlock()
	m.reconcile()
}

// role returns the member's role in the catalog.
func (m *member) role() (role catalog.Role, present bool) {
	g, ok := m.sub.session.broker.directory.View().Group(m.group.VHost, m.group.Stream, m.group.Name)
	if !ok {
		return catalog.Waiting, false
	}
	entry, ok := g.Member(m.id)
	switch {
	case !ok:
		return catalog.Waiting, false
	case entry.Role == catalog.Active && entry.Reach == catalog.PresumedDown:
		return catalog.Waiting, true // the group has gone on without this node
	}
	return entry.Role, true
}

// reconcile takes the next step from the member's stage towards its role.
func (m *member) reconcile() {
	sub, s := m.sub, m.sub.session
	var unused *segstore.Reader
	var proposal catalog.GroupAct
	s.mu.Lock()
	_, exists := s.broker.directory.View().Incarnation(sub.use.stream.Incarnation)
	if s.subscriptions.byID[sub.id] != sub || !m.started || !exists { // a deleted stream needs no ConsumerUpdate
		s.mu.Unlock()
		return
	}
	role, present := m.role()
	switch {
	case (m.stage == active || m.stage == activating) && role != catalog.Active:
		unused = m.sendUpdateLocked(false)
	case m.proposing || m.stage != waiting || !present:
	case role == catalog.Active:
		m.sendUpdateLocked(true)
	case role == catalog.Stopping:
		proposal = catalog.Stopped
	}
	if !present && !m.proposing { // the catalog has removed a live member
		proposal = catalog.Join
	}
	m.proposing = m.proposing || proposal != ""
	s.mu.Unlock()
	if unused != nil {
		unused.Close()
	}
	if proposal != "" {
		m.propose(proposal)
	}
}

// propose sends a change to the metadata, and reconciles again after the answer.
func (m *member) propose(do catalog.GroupAct) {
	sub, s := m.sub, m.sub.session
	s.broker.directory.ChangeGroups([]catalog.GroupChange{m.change(do)}, func(_ int, err error) {
		s.mu.Lock()
		m.proposing = false
		s.mu.Unlock()
		if err != nil && do == catalog.Join {
			sub.fail(err)
			return
		}
		m.reconcile()
	})
}

// sendUpdateLocked sends a ConsumerUpdate. It returns a reader for the caller to close, or nil.
func (m *member) sendUpdateLocked(activate bool) (unused *segstore.Reader) {
	s := m.sub.session
	s.updates.expectLocked(m)
	update := &wire.ConsumerUpdate{Correlation: m.correlation, SubscriptionID: m.sub.id, Active: activate}
	if activate {
		m.stage = activating
		s.out.answer(update)
		return nil
	}
	m.stage = stopping
	return s.out.deactivate(m.sub, update)
}

// activate starts deliveries at the position that the client has answered.
func (m *member) activate(from wire.OffsetSpec) {
	sub, s := m.sub, m.sub.session
	if from.Type == wire.OffsetNone {
		from = m.spec
	}
	reader, at, err := sub.openReader(from)
	if err != nil {
		sub.fail(err)
		return
	}
	s.mu.Lock()
	role, _ := m.role()
	activated := s.subscriptions.byID[sub.id] == sub && m.stage == activating && role == catalog.Active
	if activated {
		m.stage = active
		activated = s.out.activate(sub, reader, at)
	}
	s.mu.Unlock()
	if !activated {
		reader.Close()
	}
}

// consumerUpdates are the ConsumerUpdates of one connection that await an answer.
type consumerUpdates struct {
	session *session
	// Guarded by session.mu.
	pending map[uint32]*member // by correlation id
	next    uint32
}

// expectLocked registers a member's next ConsumerUpdate, in place of a pending one.
func (u *consumerUpdates) expectLocked(m *member) {
	u.cancelLocked(m)
	m.correlation, m.due = u.next, time.Now().Add(u.session.config.ConsumerUpdateTimeout)
	u.pending[m.correlation] = m
	u.next++
}

// cancelLocked stops waiting for a member's answer.
func (u *consumerUpdates) cancelLocked(m *member) {
	if !m.due.IsZero() {
		delete(u.pending, m.correlation)
		m.due = time.Time{}
	}
}

// answered takes the answer to a ConsumerUpdate. It ignores an unknown correlation id. It also
// ignores a guessed answer to an update that is not sent yet, since the member is still reading.
func (u *consumerUpdates) answered(q *wire.ConsumerUpdateResponse) error {
	s := u.session
	s.mu.Lock()
	m := u.pending[q.Correlation]
	if m == nil || s.out.owesStopNotice(m.sub) {
		s.mu.Unlock()
		return nil
	}
	u.cancelLocked(m)
	activate := m.stage == activating
	if !activate {
		s.mu.Unlock()
		s.awaitStores(m.sub) // reconcile leaves a stopping member alone
		s.mu.Lock()
		m.stage = waiting
	}
	s.mu.Unlock()
	if q.Code != wire.CodeOK {
		s.config.Log.Debug("a client answered ConsumerUpdate with an error, which changes nothing",
			"connection", s.name, "subscription", m.sub.id, "code", q.Code)
	}
	if activate {
		m.activate(q.Offset)
	}
	m.reconcile()
	return nil
}

// expire closes the connection if a member's answer is overdue, because its group is waiting.
func (u *consumerUpdates) expire(m *member, now time.Time) {
	s := u.session
	s.mu.Lock()
	if m.due.IsZero() || !now.After(m.due) {
		s.mu.Unlock()
		return
	}
	u.cancelLocked(m)
	s.mu.Unlock()
	s.broker.stats.unanswered.Add(1)
	s.config.Log.Warn("a single active consumer did not answer in time; its connection is closed, the next one has its turn",
		"connection", s.name, "stream", m.group.Stream, "group", m.group.Name, "subscription", m.sub.id,
		"error", errNoUpdate, "limit", s.config.ConsumerUpdateTimeout)
	s.kill()
}
