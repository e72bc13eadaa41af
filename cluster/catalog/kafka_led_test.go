package catalog

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/scaletest"
)

// ledJoin is a join of the group "app". protocols are separated by spaces, and all but "range" are custom.
func ledJoin(id, protocolType, protocols string, topics ...string) *JoinLedGroup {
	c := &JoinLedGroup{Join: *kafkaJoin(id, "range", topics...), Type: protocolType}
	consumer := &c.Join.Consumer
	for i, name := range strings.Fields(protocols) {
		c.Protocols = append(c.Protocols, LedProtocol{Name: name, Metadata: []byte(id)})
		if name != "range" {
			if len(consumer.CustomAssignors) == i {
				consumer.PreferredCustom++
			}
			consumer.CustomAssignors = append(consumer.CustomAssignors, name)
		}
	}
	return c
}

func worker(id string) *JoinLedGroup { return ledJoin(id, "connect", "p") }

func (w *kafkaWorld) led() Led {
	if g, ok := w.state.KafkaGroup("/", "app"); ok {
		return g.Led
	}
	return Led{}
}

// assignLed gives each member its own ID.
func (w *kafkaWorld) assignLed() {
	w.t.Helper()
	g, _ := w.state.KafkaGroup("/", "app")
	c := &AssignLedGroup{Leader: appMember(g.Led.Leader), Generation: g.Led.Generation}
	for _, m := range g.Members {
		c.Assignments = append(c.Assignments, LedAssignment{m.ID, []byte(m.ID)})
	}
	w.ok(c)
	checkState(w.t, w.state)
}

// stabilize makes a stable group of new members, of which the first leads.
func (w *kafkaWorld) stabilize(joins ...*JoinLedGroup) {
	w.t.Helper()
	for _, join := range joins {
		w.ok(join)
	}
	w.ok(joins[0])
	w.assignLed()
}

func (w *kafkaWorld) refuses(what string, b Body, want error) {
	w.t.Helper()
	if err := w.do(b).Err(); !errors.Is(err, want) {
		w.t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestLedGroup_takesItsMembersThroughARebalance(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(worker("a"))
	first := w.led().Generation
	w.want("alone", w.led(), Led{Type: "connect", Phase: LedSyncing, Generation: first, Protocol: "p", Leader: "a"})
	w.assignLed()
	w.ok(worker("b"))
	w.want("with a newcomer", w.led(), Led{Type: "connect", Phase: LedJoining, Generation: first, Protocol: "p", Leader: "a", Assigned: true})
	w.refuses("an assignment while joining", &AssignLedGroup{Leader: appMember("a"), Generation: first}, ErrStaleVersion)
	w.ok(worker("a"))
	w.want("all have joined", w.led(), Led{Type: "connect", Phase: LedSyncing, Generation: first + 1, Protocol: "p", Leader: "a"})
	w.refuses("an old assignment", &AssignLedGroup{Leader: appMember("a"), Generation: first}, ErrStaleVersion)
	w.refuses("a follower's assignment", &AssignLedGroup{Leader: appMember("b"), Generation: first + 1}, ErrStaleVersion)
	w.assignLed()
	w.ok(worker("c"))
	w.ok(worker("b"))
	w.leave("a")
	w.want("the last awaited one has left", w.led(), Led{Type: "connect", Phase: LedSyncing, Generation: first + 2, Protocol: "p", Leader: "b"})
	w.leave("c")
	w.want("one leaves before the assignment", w.led().Phase, LedJoining)
}

func TestLedGroup_votesOnTheProtocol(t *testing.T) {
	for want, offers := range map[string][]string{
		"most":   {"first most", "most first", "most first"},
		"common": {"mine common", "mine common", "common"},
		"oldest": {"oldest other", "other oldest"},
	} {
		w := newKafkaWorld(t)
		var joins []*JoinLedGroup
		for i, protocols := range offers {
			joins = append(joins, ledJoin(fmt.Sprint(i), "sr", protocols))
		}
		w.stabilize(joins...)
		w.want(fmt.Sprint(offers), w.led().Protocol, want)
		w.refuses("no common protocol", ledJoin("x", "sr", "unheard"), ErrGroupDiffers)
		w.refuses("another type", ledJoin("x", "connect", want), ErrGroupDiffers)
		w.want("after refusals", w.led().Phase, LedStable)
	}
}

func TestLedGroup_whichJoinsBeginARebalance(t *testing.T) {
	restart := func(c *JoinLedGroup) { c.Join.Consumer.Nonce = "new" }
	for name, row := range map[string]struct {
		id              string
		change          func(*JoinLedGroup)
		syncing, stable bool // whether it begins one
	}{
		"a follower's repeated join":    {"b", func(*JoinLedGroup) {}, false, false},
		"the leader's repeated join":    {"a", func(*JoinLedGroup) {}, false, true},
		"other metadata":                {"b", func(c *JoinLedGroup) { c.Protocols[0].Metadata = nil }, true, true},
		"a static follower's restart":   {"b", func(c *JoinLedGroup) { restart(c); c.Protocols[0].Metadata = nil }, true, false},
		"a static leader's restart":     {"a", restart, true, true},
		"a restart with other topics":   {"b", func(c *JoinLedGroup) { restart(c); c.Join.Consumer.Topics = nil }, true, true},
		"a restart that turns the vote": {"b", func(c *JoinLedGroup) { restart(c); c.Protocols = c.Protocols[1:] }, true, true},
	} {
		for phase, begins := range map[LedPhase]bool{LedSyncing: row.syncing, LedStable: row.stable} {
			w := newKafkaWorld(t)
			join := func(id string) *JoinLedGroup { return ledJoin(id, ConsumerType, "mine range", "x") }
			w.ok(join("a"))
			w.ok(join("b"))
			w.ok(join("a"))
			if phase == LedStable {
				w.assignLed()
			}
			again := join(row.id)
			row.change(again)
			w.ok(again)
			m, _ := w.state.KafkaMember(appMember(row.id))
			if w.led().Phase == LedJoining != begins || m.Joining != begins || phase == LedStable && string(m.Assignment) != row.id {
				t.Errorf("%s while %s: the group is %s, and the member %+v", name, phase, w.led().Phase, m)
			}
		}
	}
}

func TestLedGroup_generationsExceedThoseOfEarlierLives(t *testing.T) {
	w := newKafkaWorld(t)
	for range 50 {
		w.ok(worker("a"))
		w.assignLed()
	}
	last := w.led().Generation
	w.leave("a")
	var err error
	if w.state, err = Restore(w.state.Encode()); err != nil {
		t.Fatal(err)
	}
	w.ok(worker("a"))
	w.want("the next life's", w.led().Generation > last, true)

	w = newKafkaWorld(t)
	w.state, _, _ = w.state.Do(Command{At: (generationEpoch + 86_400) * 1000, Body: worker("a")})
	w.want("another cluster's, a day after the epoch", w.led().Generation, int32(86_401))
}

func TestLedGroup_endsItsJoinsWithoutStaticMembers(t *testing.T) {
	w := newKafkaWorld(t)
	static := worker("static")
	static.Join.Consumer.InstanceID = "pod"
	w.stabilize(static, worker("dynamic"))
	end := &EndLedJoins{VHost: "/", Group: "app", Generation: w.led().Generation}
	w.refuses("without a rebalance", end, ErrStaleVersion)
	w.ok(worker("new"))
	w.refuses("while a dynamic member is away", end, ErrStaleVersion)
	w.leave("dynamic")
	w.ok(end)
	w.want("the leader", w.led().Leader, "new")
	w.assignLed()
	m, _ := w.state.KafkaMember(appMember("static"))
	w.want("its assignment", string(m.Assignment), "static")

	w.leave("new")
	w.refuses("while nobody has joined", &EndLedJoins{VHost: "/", Group: "app", Generation: w.led().Generation}, ErrStaleVersion)
	w.ok(worker("new"))
	w.refuses("for an earlier rebalance", end, ErrStaleVersion)
}

func TestLedGroup_handover(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(w.createTopic("x", 2))
	old := ledJoin("old", ConsumerType, "range", "x")
	ready := ledJoin("ready", ConsumerType, "range mine", "x")
	eager := ledJoin("eager", ConsumerType, "mine range", "x")
	needsLeader := func(c *JoinLedGroup) bool { return w.state.KafkaNeedsLeader("/", "app", &c.Join.Consumer) }

	w.want("nobody prefers it", needsLeader(ready), false)
	w.settle(&old.Join, &ready.Join)
	w.want("one lacks it", needsLeader(eager), false)
	w.refuses("too early", eager, ErrStaleVersion)
	w.ok(&eager.Join)
	w.leave("old")
	w.ok(&JoinGroup{GroupRef{"/", "x-0", "app"}, 0, member("s")})
	w.want("a stream consumer reads", needsLeader(eager), false)
	w.ok(&LeaveGroups{Node: "n1", Connections: []string{"s"}})
	w.want("all offer it", needsLeader(ready), true)

	halfway, _ := w.state.KafkaMember(appMember("eager"))
	w.ok(ready)
	checkState(t, w.state)
	w.want("it waits for the member between its halves", w.led().Phase, LedJoining)
	w.refuses("that second half", &AssignKafkaMember{Member: appMember("eager"), Generation: halfway.Generation}, ErrStaleVersion)
	m, _ := w.state.KafkaMember(appMember("ready"))
	w.want("held until all have joined", m.Held.Count(), 1)
	w.ok(eager)
	m, _ = w.state.KafkaMember(appMember("ready"))
	w.want("held afterwards", m.Held.Count(), 0)
	w.want("above the members' own generations", w.led().Generation > halfway.Generation, true)
	w.assignLed()

	w.refuses("the way back", &old.Join, ErrStaleVersion)
	w.ok(old)
	w.leave("ready")
	w.leave("eager")
	w.want("after a rollback", w.led().Protocol, "range")
	w.leave("old")
	w.want("once it was empty", needsLeader(old), false)
}

func TestLedGroup_keepsStreamConsumersWaiting(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(w.createTopic("x", 2))
	w.ok(w.createTopic("y", 1))
	role := func() Role {
		g, _ := w.state.Group("/", "x-1", "app")
		m, _ := g.Member(member("s"))
		return m.Role
	}
	w.stabilize(ledJoin("a", ConsumerType, "mine", "x"))
	w.ok(&JoinGroup{GroupRef{"/", "x-1", "app"}, 1, member("s")})
	w.ok(&JoinGroup{GroupRef{"/", "y-0", "app"}, 0, member("s")})
	w.ok(&ActivateGroup{GroupRef{"/", "x-1", "app"}})
	w.ok(ledJoin("b", ConsumerType, "mine", "x"))
	w.refuses("a join that would stop one", ledJoin("c", ConsumerType, "mine", "x", "y"), ErrGroupDiffers)
	w.leave("a")
	w.want("while it has a member", role(), Waiting)
	w.leave("b")
	w.want("once it is empty", role(), Active)
}

func TestLedGroup_losesAllMembersWithAVoidPosition(t *testing.T) {
	first := func(w *kafkaWorld) *Stream { return newKafkaTopics(w.state).stream("/", "y", 0) }
	for name, row := range map[string]struct {
		change func(w *kafkaWorld)
		stay   bool
	}{
		"a deleted topic":       {func(w *kafkaWorld) { w.ok(&DeleteSuperStream{VHost: "/", Name: "y"}) }, false},
		"a recovered partition": {func(w *kafkaWorld) { w.ok(recoveryOf(first(w))) }, false},
		"a growth":              {func(w *kafkaWorld) { w.grow("y") }, true},
		"a created topic":       {func(w *kafkaWorld) { w.ok(w.createTopic("z", 2)) }, true},
		"another topic":         {func(w *kafkaWorld) { w.ok(&DeleteSuperStream{VHost: "/", Name: "other"}) }, true},
	} {
		w := newKafkaWorld(t)
		for _, topic := range []string{"x", "y", "other"} {
			w.ok(w.createTopic(topic, 1))
		}
		w.stabilize(ledJoin("a", ConsumerType, "mine", "x"), ledJoin("b", ConsumerType, "mine", "y", "z"))
		row.change(w)
		checkState(t, w.state)
		w.want(name, w.has("a") && w.has("b") && w.led().Phase == LedStable, row.stay)
		w.want(name, w.has("a") || w.has("b"), row.stay)
	}
}

func TestLedGroup_countsEachPartitionOnce(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(w.createTopic("x", 500))
	for i := range 100 {
		w.ok(ledJoin(fmt.Sprint(i), ConsumerType, "stream", "x"))
	}
	w.want("subscriptions", w.state.KafkaSubscriptionsOf("ada"), 500+99)
	w.leave("0")
	w.want("without the oldest", w.state.KafkaSubscriptionsOf("ada"), 500+98)
	over := ledJoin("over", ConsumerType, "stream", "x")
	over.Join.UserMax = new(500 + 98)
	w.refuses("beyond the user's limit", over, ErrLimit)
}

func TestLedGroup_boundsItsBytes(t *testing.T) {
	w := newKafkaWorld(t)
	data := make([]byte, ledGroupBytesMax+1)
	sized := func(vhost, group string, bytes int) *JoinLedGroup {
		c := worker("a")
		c.Join.VHost = vhost
		c.Join.Group = group
		c.Protocols[0].Metadata = data[:bytes-len("p")]
		return c
	}
	refuses := func(what string, b Body) { // without w.do, which would encode the state
		t.Helper()
		if _, result, _ := w.state.Do(Command{Body: b}); !errors.Is(result.Err(), ErrLimit) {
			t.Errorf("%s: %v", what, result.Err())
		}
	}
	accepts := func(b Body) {
		t.Helper()
		var result Result
		if w.state, result, _ = w.state.Do(Command{Body: b}); result.Err() != nil {
			t.Fatal(result.Err())
		}
	}
	refuses("a group's metadata", sized("/", "app", ledGroupBytesMax+1))
	accepts(sized("/", "app", ledGroupBytesMax))
	refuses("its assignment", &AssignLedGroup{appMember("a"), w.led().Generation, []LedAssignment{{"a", []byte{0}}}})
	for i := 1; i < ledBytesMax/ledGroupBytesMax; i++ {
		accepts(sized("/", fmt.Sprint(i), ledGroupBytesMax))
	}
	refuses("all groups", sized("/", "more", 2))
	accepts(&CreateVHost{Name: "other"})
	accepts(sized("/", "app", 2))
	refuses("one virtual host's share", sized("/", "more", 2))
	accepts(sized("other", "more", 2))
}

func TestLedGroup_refusesMalformedJoinsAndSnapshots(t *testing.T) {
	w := newKafkaWorld(t)
	for _, c := range []*JoinLedGroup{ledJoin("a", "", "p"), ledJoin("a", "sr", ""), ledJoin("a", "sr", "p p"), ledJoin("a", "sr", "a b c d e f g h i j k l m n o p q")} {
		w.refuses(fmt.Sprint(c.Type, c.Protocols), c, ErrBadArgument)
	}
	w.stabilize(worker("a"))
	for from, to := range map[string]string{`"stable"`: `"odd"`, `"leader":"a"`: `"leader":"b"`, `"protocol":"p"`: `"protocol":"q"`, `"type":"connect"`: `"type":""`} {
		if _, err := Restore(bytes.Replace(w.state.Encode(), []byte(from), []byte(to), 1)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: %v", to, err)
		}
	}
}

// Whatever members join and leave, and whatever happens to their topics, a generation has one protocol and one leader,
// generations only rise, and the group becomes stable once everybody joins.
func TestLedGroup_randomHistories(t *testing.T) {
	t.Parallel()
	for seed := range scaletest.Pick[uint64](10, 300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { randomLedHistory(t, rand.New(rand.NewPCG(seed, 2))) })
	}
}

func randomLedHistory(t *testing.T, random *rand.Rand) {
	w := newKafkaWorld(t)
	join := func(id, protocols string) {
		topics := slices.DeleteFunc([]string{"all", "plain", "x", "y"}, func(string) bool { return random.IntN(3) == 0 })
		c := ledJoin(id, ConsumerType, protocols, topics...)
		c.Join.Consumer.Nonce = fmt.Sprint(random.IntN(8) == 0)
		if w.state.KafkaNeedsLeader("/", "app", &c.Join.Consumer) {
			w.do(c)
		} else if w.do(&c.Join).Err() == nil && random.IntN(4) > 0 {
			w.assign(id, nil)
		}
	}
	var last Led
	for range 300 {
		id := fmt.Sprint("m", random.IntN(3))
		switch n := random.IntN(20); {
		case n < 9:
			join(id, []string{"range", "range mine", "mine range", "mine range"}[random.IntN(4)])
		case n < 12:
			w.leave(id)
		case n < 16 && w.led().Phase == LedSyncing:
			w.assignLed()
		default:
			changeTopics(w, random)
		}
		checkState(t, w.state)
		if now := w.led(); now.Generation != 0 {
			if now.Generation < last.Generation || now.Generation == last.Generation && (now.Leader != last.Leader || now.Protocol != last.Protocol) {
				t.Fatalf("%+v follows %+v", now, last)
			}
			last = now
		}
	}
	w.ok(&LeaveGroups{Node: "n1", Connections: []string{"s"}})
	for range 3 {
		for i := 0; i < 3 && w.led().Phase != LedSyncing; i++ {
			join(fmt.Sprint("m", i), "mine range")
		}
	}
	w.want("in the end", w.led().Phase, LedSyncing)
	if restored, err := Restore(w.state.Encode()); err != nil || !bytes.Equal(restored.Encode(), w.state.Encode()) {
		t.Fatalf("the snapshot differs: %v", err)
	}
}
