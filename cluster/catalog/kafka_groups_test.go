package catalog

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// kafkaWorld drives the group "app".
type kafkaWorld struct {
	*world
	streams chunk.Incarnation // counts them
}

func newKafkaWorld(t *testing.T) *kafkaWorld { return newKafkaWorldAt(t, Version) }

func newKafkaWorldAt(t *testing.T, version int) *kafkaWorld {
	w := &kafkaWorld{world: newWorld(t)}
	w.ok(&PutNode{ID: "n1", Disk: "disk", Version: ReleaseOf(version)})
	w.ok(w.state.Raise())
	return w
}

func (w *kafkaWorld) newStream(name string) NewStream {
	w.streams++
	return NewStream{VHost: "/", Name: name, Incarnation: w.streams, Replicas: []protocol.NodeID{"n1"}}
}

func (w *kafkaWorld) createTopic(name string, partitions int) Body {
	c := &CreateSuperStream{VHost: "/", Name: name}
	for i := range partitions {
		c.Partitions = append(c.Partitions, NewPartition{NewStream: w.newStream(fmt.Sprint(name, "-", i)), Key: strconv.Itoa(i)})
	}
	return c
}

func (w *kafkaWorld) grow(topic string) {
	key := strconv.Itoa(len(w.state.KafkaTopic("/", topic).Streams))
	w.do(&CreateStreams{Streams: []NewStream{w.newStream(topic + "-" + key)}})
	w.do(&BindPartitions{VHost: "/", Name: topic, Partitions: []Partition{{Stream: topic + "-" + key, Key: key}}})
}

func recoveryOf(s *Stream) Body {
	return &RecoverStreams{Streams: []Recovery{{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion, From: s.Replicas[0].Node}}}
}

func appMember(id string) KafkaMemberRef { return KafkaMemberRef{VHost: "/", Group: "app", ID: id} }

func kafkaJoin(id, assignor string, topics ...string) *JoinKafkaGroup {
	return &JoinKafkaGroup{VHost: "/", Group: "app", New: true, Consumer: KafkaConsumer{ID: id, User: "ada", Assignor: assignor, Topics: topics}}
}

func (w *kafkaWorld) assign(id string, owned KafkaPartitions) {
	m, _ := w.state.KafkaMember(appMember(id))
	w.ok(&AssignKafkaMember{Member: appMember(id), Generation: m.Generation, Withheld: owned})
}

func (w *kafkaWorld) leave(id string) {
	if m, ok := w.state.KafkaMember(appMember(id)); ok {
		w.ok(&LeaveKafkaGroup{VHost: "/", Group: "app", Members: []KafkaGeneration{{ID: id, Generation: m.Generation}}})
	}
}

// settle lets eager members join together, and shows what each one gets.
func (w *kafkaWorld) settle(joins ...*JoinKafkaGroup) string {
	w.t.Helper()
	for _, join := range joins {
		w.ok(join)
	}
	var all []string
	for _, join := range joins {
		w.assign(join.Consumer.ID, nil)
		assigned, settled := w.state.KafkaAssignment(appMember(join.Consumer.ID), nil)
		if !settled {
			w.t.Errorf("%s must join again", join.Consumer.ID)
		}
		all = append(all, strings.TrimPrefix(fmt.Sprint(assigned), "map"))
	}
	checkState(w.t, w.state)
	return strings.Join(all, " ")
}

func (w *kafkaWorld) want(what string, got, want any) {
	w.t.Helper()
	if got != want {
		w.t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func (w *kafkaWorld) has(id string) bool {
	_, ok := w.state.KafkaMember(appMember(id))
	return ok
}

func TestKafkaGroup_refuses(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(w.createTopic("x", 2))
	w.settle(kafkaJoin("a", "range", "x"))
	for _, row := range []struct {
		change func(*JoinKafkaGroup)
		want   error
	}{
		{func(c *JoinKafkaGroup) { c.VHost = "none" }, ErrVHostMissing},
		{func(c *JoinKafkaGroup) { c.Consumer.ID = "" }, ErrBadArgument},
		{func(c *JoinKafkaGroup) { c.Consumer.Topics = []string{"x", "x"} }, ErrBadArgument},
		{func(c *JoinKafkaGroup) { c.Owned = KafkaPartitions{"x": {1, 0}} }, ErrBadArgument},
		{func(c *JoinKafkaGroup) { c.Consumer.User = "bob" }, ErrGroupMissing},
		{func(c *JoinKafkaGroup) { c.Consumer.ByToken = true }, ErrGroupMissing},
		{func(c *JoinKafkaGroup) { c.Consumer.ID = "b"; c.New = false }, ErrGroupMissing},
		{func(c *JoinKafkaGroup) { c.Consumer.Nonce = "old"; c.New = false }, ErrMemberReplaced},
		{func(c *JoinKafkaGroup) { c.Consumer.ID = "b"; c.UserMax = new(2) }, ErrLimit},
	} {
		join := kafkaJoin("a", "range", "x")
		row.change(join)
		w.refused(join, row.want)
	}
	w.refused(&AssignKafkaMember{Member: appMember("a"), Generation: 1}, ErrStaleVersion)
	rejoin := kafkaJoin("a", "range", "x")
	rejoin.UserMax = new(0) // a lowered limit stops nobody
	w.ok(rejoin)
	w.refused(&AssignKafkaMember{Member: appMember("a"), Generation: 1}, ErrStaleVersion)
	w.refused(&LeaveKafkaGroup{VHost: "/", Group: "app", Members: []KafkaGeneration{{"a", 1}}}, ErrStaleVersion)
}

func TestKafkaGroup_limits(t *testing.T) {
	const partitions = 500
	w := newKafkaWorldAt(t, Release010) // each member counts each partition
	w.ok(w.createTopic("x", partitions))
	members := kafkaGroupSubscriptionsMax / partitions
	for i := range members {
		w.ok(kafkaJoin(fmt.Sprintf("m%02d", i), "range", "x"))
	}
	w.refused(kafkaJoin("late", "range", "x"), ErrLimit)
	w.grow("x")
	w.want("the newest member stays", w.has(fmt.Sprint("m", members-1)), false)
	w.want("the one before stays", w.has(fmt.Sprint("m", members-2)), true)
	checkState(t, w.state)

	// Topics that don't exist count too, or they would take memory without a bound.
	var missing []string
	for i := range kafkaGroupSubscriptionsMax {
		missing = append(missing, fmt.Sprintf("t%05d", i))
	}
	for i := range kafkaSubscriptionsMax / len(missing) {
		join := kafkaJoin("a", "range", missing...)
		join.Group = fmt.Sprint("g", i)
		w.want("the join is refused", w.do(join).Err() != nil, i == kafkaSubscriptionsMax/len(missing)-1)
	}

	full := &KafkaGroup{VHost: "/", Name: "full", Members: make([]KafkaMember, kafkaMembersMax)}
	w = newKafkaWorld(t)
	w.state.kafkaGroups = w.state.kafkaGroups.put(key("/", "full"), full)
	w.refused(kafkaJoin("a", "range"), ErrLimit)
}

func TestKafkaGroup_countsAPartitionOnce(t *testing.T) {
	w := newKafkaWorldAt(t, Release010)
	w.ok(w.createTopic("x", 8))
	w.ok(w.createTopic("y", 2))
	before := w.settle(kafkaJoin("a", "sticky", "x", "y"), kafkaJoin("b", "sticky", "x", "y"))
	w.want("subscriptions", w.state.KafkaSubscriptionsOf("ada"), 20)

	w.ok(&PutNode{ID: "n1", Disk: "disk", Version: ReleaseOf(Version)})
	w.ok(w.state.Raise())
	checkState(t, w.state)
	w.want("after the upgrade", w.state.KafkaSubscriptionsOf("ada"), 12)
	w.want("the assignment", w.settle(kafkaJoin("a", "sticky", "x", "y"), kafkaJoin("b", "sticky", "x", "y")), before)

	// A join sees those before it in the same command.
	var changes []KafkaMemberChange
	for _, id := range []string{"c", "d", "e"} {
		join := kafkaJoin(id, "sticky", "x", "y")
		join.UserMax = new(16)
		changes = append(changes, KafkaMemberChange{Join: join})
	}
	outcomes := w.do(&ChangeKafkaMembers{VHost: "/", Group: "app", Changes: changes}).Outcomes
	w.want("the joins", fmt.Sprint(outcomes[0].Err(), outcomes[1].Err(), errors.Is(outcomes[2].Err(), ErrLimit)), "<nil> <nil> true")
	checkState(t, w.state)
}

func TestKafkaGroup_countsASwapOfTopicsAsNothing(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(w.createTopic("x", 8))
	w.ok(w.createTopic("y", 8))
	join := func(id, topic string) Body {
		c := kafkaJoin(id, "sticky", topic)
		c.UserMax = new(9)
		return c
	}
	w.ok(join("a", "x"))
	w.ok(join("a", "y"))
	w.ok(join("b", "y"))
	w.refused(join("a", "x"), ErrLimit) // b keeps y
}

// checkKafkaGroups holds the invariant of kafka_entries.go, that a member is active or stopping where it holds, and that
// the members' roles and the targets are up to date.
func checkKafkaGroups(t *testing.T, s *State) {
	t.Helper()
	type entry struct {
		group GroupRef
		id    string
	}
	possible := map[entry]bool{} // whether it is held
	listed := map[KafkaMemberRef]bool{}
	hasTarget := map[GroupRef]bool{}
	for g := range s.KafkaGroups() {
		if !g.isWellFormed() {
			t.Fatalf("a snapshot could not hold %+v", g)
		}
		e := &edit{State: *s}
		if !g.IsLed() {
			topics := newKafkaTopics(s)
			e.putKafkaGroup(e.modifyKafkaGroup(g.VHost, g.Name), topics, topics)
			if again, _ := e.KafkaGroup(g.VHost, g.Name); len(e.changes) > 0 || !reflect.DeepEqual(again, g) {
				t.Fatalf("storing %+v again makes it %+v, and changes %+v", g, again, e.changes)
			}
		}
		counted := e.modifyKafkaGroup(g.VHost, g.Name)
		if counted.countSubscriptions(newKafkaTopics(s)); counted.subscriptions() != g.subscriptions() {
			t.Fatalf("%+v should have %d subscriptions", g, counted.subscriptions())
		}
		for _, m := range g.Members {
			for _, topic := range m.Topics {
				for i, stream := range s.KafkaTopic(g.VHost, topic).Streams {
					e := entry{GroupRef{g.VHost, stream, g.Name}, m.ID}
					if g.IsLed() {
						e.id = ledEntryID
					}
					possible[e] = possible[e] || g.IsLed() || slices.Contains(m.Held[topic], int32(i))
					hasTarget[e.group] = s.setsTargets() && !g.IsLed()
					if _, exists := s.Group(g.VHost, stream, g.Name); !exists {
						t.Fatalf("%s has no group", stream)
					}
				}
			}
		}
	}
	for g := range s.Groups() {
		if want := hasTarget[GroupRef{g.VHost, g.Stream, g.Name}]; want != (g.Target != MemberID{}) || want && g.member(g.Target) < 0 {
			t.Fatalf("the target of %+v", g)
		}
		for _, m := range g.Members {
			if !m.Kafka {
				continue
			}
			e := entry{GroupRef{g.VHost, g.Stream, g.Name}, m.Instance.ID}
			if held, subscribes := possible[e]; !subscribes || held != m.Held {
				t.Fatalf("the entry %+v in %+v", m, g)
			}
			delete(possible, e)
			listed[KafkaMemberRef{g.VHost, g.Name, e.id}] = true
			if m.Held && m.Role == Waiting && !(m.IsLedGroup() && g.awaitsMember()) || !m.Held && m.Role == Stopping {
				t.Fatalf("the role of %+v in %+v", m, g)
			}
		}
	}
	for e, held := range possible {
		if held || !s.setsTargets() || !listed[KafkaMemberRef{e.group.VHost, e.group.Name, e.id}] {
			t.Fatalf("the entry %v is missing", e)
		}
	}
}
