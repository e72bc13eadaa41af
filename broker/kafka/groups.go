package kafka

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
)

// The catalog keeps the groups and assigns their partitions (catalog.KafkaGroup). This port only translates, and
// keeps no state about a member. So any node can take any of a member's requests.

var (
	errUnknownMember = refuse(unknownMemberID, "the client is not a member of the group")
	errFenced        = refuse(fencedInstanceID, "another process has joined with this group.instance.id")
	errGeneration    = refuse(illegalGeneration, "the member has joined again since this generation")
	errRebalancing   = refuse(rebalanceInProgress, "the member must join again")
)

// memberID is what a client knows itself by. Operators see only the first part.
//
//	id ":" nonce             from the answer to a join
//	id ":" nonce ":new"      for a first join; see newMemberID
//	name "-@" id ":" nonce   in a led group; see ledMemberID
type memberID struct {
	id, nonce string // see catalog.KafkaConsumer
	isNew     bool
}

const (
	clientPrefix = "client-" // sorts after every time
	staticPrefix = "static-" // likewise
	newSuffix    = "new"
	nonceLength  = 8
	nameEnd      = "@" // no id has it
)

// newMemberID returns the id for a first join. The catalog deals out the partitions in the order of these ids.
//
// With a sticky assignor, that order counts only beside stream consumers. A dynamic member's id then begins with the
// time, as theirs do, so a new member sorts last, and takes nothing from a group that has enough members. But then a process
// with many consumers gets all partitions if it starts first. So for other assignors, a hash of the client id precedes the
// time. Spring uses the same series of client ids in each process, so the processes then take turns, as on Kafka.
//
// No node remembers the ids that it has handed out. So they are marked as new, and the answer to the join removes the
// mark. That tells a newcomer from a member that was removed, whose client must be told.
func newMemberID(user string, instanceID *string, clientID, assignor string) memberID {
	m := memberID{nonce: rand.Text()[:nonceLength], isNew: true}
	if instanceID != nil {
		m.id = staticID(user, *instanceID)
		return m
	}
	m.id = time.Now().UTC().Format("20060102T150405.000000Z-") + rand.Text()[:nonceLength]
	if !catalog.IsStickyAssignor(assignor) {
		m.id = fmt.Sprintf("%s%.4x-%s", clientPrefix, sha256.Sum256([]byte(clientID)), m.id)
	}
	return m
}

// staticID covers the user, so that nobody can displace another user's member.
func staticID(user, instanceID string) string {
	return fmt.Sprintf("%s%.12x", staticPrefix, sha256.Sum256([]byte(user+"\x00"+instanceID)))
}

// ledMemberID begins with the instance id or the client id, as on Kafka, because a custom assignor may read that.
func ledMemberID(m *catalog.KafkaMember) string {
	return cmp.Or(m.InstanceID, m.ClientID) + "-" + nameEnd + memberID{id: m.ID, nonce: m.Nonce}.String()
}

// parseMemberID returns the zero value, which names no member, for a text that this port has not made.
func parseMemberID(text string) memberID {
	text = text[strings.LastIndex(text, nameEnd)+1:]
	id, rest, _ := strings.Cut(text, ":")
	nonce, suffix, _ := strings.Cut(rest, ":")
	m := memberID{id: id, nonce: nonce, isNew: suffix == newSuffix}
	isASCII := !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
	if !isASCII || len(nonce) != nonceLength || (catalog.Instance{ID: id}).Check() != nil || m.String() != text {
		return memberID{}
	}
	return m
}

func (m memberID) String() string {
	if m.isNew {
		return m.id + ":" + m.nonce + ":" + newSuffix
	}
	return m.id + ":" + m.nonce
}

// caller is the member that a request names.
type caller struct {
	client *broker.Client
	ref    catalog.KafkaMemberRef
	nonce  string
	// choseID means that the client speaks the consumer protocol. Then nonce alone names the member, and ref has no ID.
	// The member must have had the epoch, unless anyEpoch is set.
	choseID, anyEpoch bool
	epoch             int32
	// Only a tool's LeaveGroup sets these.
	anyNonce, anyUser bool

	catchUp      func() error // does so once for the request
	changeMember func(ctx context.Context, vhost, group string, change catalog.KafkaMemberChange) error
}

func (h *handlers) caller(group string, id memberID) *caller {
	ref := catalog.KafkaMemberRef{VHost: h.client.VHost(), Group: group, ID: id.id}
	return &caller{client: h.client, ref: ref, nonce: id.nonce, catchUp: sync.OnceValue(h.client.CatchUp), changeMember: h.config.ChangeMember}
}

func (c *caller) refTo(m *catalog.KafkaMember) catalog.KafkaMemberRef {
	return catalog.KafkaMemberRef{VHost: c.ref.VHost, Group: c.ref.Group, ID: m.ID}
}

// findIn finds the member, if it belongs to the connection's user.
func (c *caller) findIn(view *catalog.State) (*catalog.KafkaMember, error) {
	if c.choseID {
		return c.findByNonce(view)
	}
	m, known := view.KafkaMember(c.ref)
	switch user := c.client.Login().Identity(); {
	case !known, !c.anyUser && (m.User != user.Name || m.ByToken != user.ByToken()):
		return nil, errUnknownMember
	case m.Nonce != c.nonce && !c.anyNonce: // after errUnknownMember it would join anew, and the two would replace each other for ever
		return nil, errFenced
	}
	return m, nil
}

// findByNonce refuses another epoch as it does an unknown member. After STALE_MEMBER_EPOCH, clients would repeat their
// commit under the new epoch.
func (c *caller) findByNonce(view *catalog.State) (*catalog.KafkaMember, error) {
	if m, known := view.KafkaMemberByNonce(c.ref.VHost, c.ref.Group, c.nonce); known && (c.anyEpoch || m.HasHadEpoch(c.epoch)) {
		return m, nil
	}
	return nil, errUnknownMember
}

// findAfterJoin finds the member in a view that knows all that its client knows. The client may have joined through
// another node, so this one catches up unless it shows the end of that join.
func (c *caller) findAfterJoin(generation int32) (*catalog.State, *catalog.KafkaMember, error) {
	view := c.client.Directory().View()
	if m, err := c.findIn(view); err == nil && hasAnswered(m, generation) {
		return view, m, nil
	}
	return c.findNow()
}

func hasAnswered(m *catalog.KafkaMember, generation int32) bool {
	switch {
	case m.SpeaksConsumerProtocol():
		return m.HasHadEpoch(generation)
	case m.LedGeneration != 0:
		return m.LedGeneration == generation
	}
	return m.Generation == generation && !m.Joining
}

// findNow finds the member as it is now.
func (c *caller) findNow() (*catalog.State, *catalog.KafkaMember, error) {
	if err := checkGroupID(c.ref.Group); err != nil {
		return nil, nil, err
	}
	if err := c.catchUp(); err != nil {
		return nil, nil, err
	}
	view := c.client.Directory().View()
	m, err := c.findIn(view)
	return view, m, err
}

// propose returns once the view shows a command, or it has failed.
func (c *caller) propose(command catalog.Body) error {
	ctx, cancel := c.client.RequestContext()
	defer cancel()
	return c.client.Directory().Change(ctx, command)
}

// change is propose for a change that may share its command with those of other members.
func (c *caller) change(change catalog.KafkaMemberChange) error {
	ctx, cancel := c.client.RequestContext()
	defer cancel()
	return c.changeMember(ctx, c.ref.VHost, c.ref.Group, change)
}

// checkNotEnding precedes a join. Once the connection is ending, the client may have joined through another one, and
// this older request would undo that join.
func (c *caller) checkNotEnding() error {
	select {
	case <-c.client.Waiter().Stopping:
		return wait.ErrClosed
	default:
		return nil
	}
}

func (c *caller) changeUnlessEnding(change catalog.KafkaMemberChange) error {
	if err := c.checkNotEnding(); err != nil {
		return err
	}
	return c.change(change)
}

// leave removes the member, unless it has joined again.
func (c *caller) leave(m *catalog.KafkaMember) error {
	return c.change(catalog.KafkaMemberChange{Leave: &catalog.KafkaGeneration{ID: m.ID, Generation: m.Generation}})
}

// leaveNow removes the member as this node sees it. If that fails, the session timeout does it.
func (c *caller) leaveNow() {
	if m, err := c.findIn(c.client.Directory().View()); err == nil {
		_ = c.leave(m)
	}
}

// leaveIfRefused removes the member unless its client, or this port, will repeat the request that has failed.
func (c *caller) leaveIfRefused(err error) {
	if groupCodeOf(err) != notCoordinator && !errors.Is(err, catalog.ErrStaleVersion) {
		c.leaveNow()
	}
}
