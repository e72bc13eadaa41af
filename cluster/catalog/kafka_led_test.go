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

// ledAssignment gives each member its own ID.
func (w *kafkaWorld) ledAssignment() *AssignLedGroup {
	g, _ := w.state.KafkaGroup("/", "app")
	c := &AssignLedGroup{Leader: appMember(g.Led.Leader), Generation: g.Led.Generation}
	for _, m := range g.Members {
		c.Assignments = append(c.Assignments, LedAssignment{m.ID, []byte(m.ID)})
	}
	return c
}

func (w *kafkaWorld) assignLed() {
	w.t.Helper()
	w.ok(w.ledAssignment())
	checkState(w.t, w.state)
}

func (w *kafkaWorld) refuses(what string, b Body, want error) {
	w.t.Helper()
	if err := w.do(b).Err(); !errors.Is(err, want) {
		w.t.Errorf("%s: %v, want %v", what, err, want)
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
	w.ok(worker("a"))
	w.assignLed()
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
