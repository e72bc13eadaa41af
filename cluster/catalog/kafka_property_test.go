package catalog

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/scaletest"
)

// modelClient is a Kafka consumer, as far as it has heard from the broker.
type modelClient struct {
	join    *JoinKafkaGroup
	joining bool
	// positions has the timeline in which it began to read each partition.
	positions map[modelPartition]int64

	// These belong to the consumer protocol.
	heartbeats bool
	epoch      int32
}

type modelPartition struct {
	topic  string
	number int32
}

// follow makes the client read just its assignment.
func (c *modelClient) follow(s *State, assigned KafkaPartitions) {
	maps.DeleteFunc(c.positions, func(p modelPartition, _ int64) bool { return !assigned.Has(p.topic, p.number) })
	for topic, numbers := range assigned {
		for _, number := range numbers {
			if p := (modelPartition{topic, number}); c.positions[p] == 0 {
				c.positions[p] = p.stream(s).Timeline().ID
			}
		}
	}
}

func (c *modelClient) owned() KafkaPartitions {
	owned := KafkaPartitions{}
	for p := range c.positions {
		owned[p.topic] = append(owned[p.topic], p.number)
		slices.Sort(owned[p.topic])
	}
	return owned
}

// heartbeat sends the client's list. It ignores the answer if that is lost.
func (c *modelClient) heartbeat(w *kafkaWorld, isLost bool) {
	consumer := c.join.Consumer
	if m, known := w.state.KafkaMember(appMember(consumer.ID)); !known || !m.HasHadEpoch(c.epoch) {
		clear(c.positions)
		c.epoch = 0
	}
	epoch, assigned := w.heartbeat(consumer, c.epoch, c.owned())
	if !isLost {
		c.epoch = epoch
		c.follow(w.state, assigned)
	}
}

// step takes the next half of a join, or sends a heartbeat.
func (c *modelClient) step(w *kafkaWorld) {
	id := c.join.Consumer.ID
	if c.heartbeats {
		c.heartbeat(w, false)
		return
	}
	if c.joining && w.has(id) {
		w.assign(id, c.join.Owned)
		assigned, _ := w.state.KafkaAssignment(appMember(id), nil)
		c.follow(w.state, assigned)
		c.joining = false
		return
	}
	// A cooperative client lists its partitions even after it was removed, as franz-go may.
	maps.DeleteFunc(c.positions, func(p modelPartition, _ int64) bool {
		return c.join.Consumer.Assignor != "cooperative-sticky" || !slices.Contains(c.join.Consumer.Topics, p.topic)
	})
	c.join.Owned = c.owned()
	w.ok(c.join)
	c.joining = true
}

func (p modelPartition) stream(s *State) *Stream {
	return newKafkaTopics(s).stream("/", p.topic, p.number)
}

// checkReaders demands that a client which the broker would let commit reads alone, and in the present timeline.
func checkReaders(t *testing.T, s *State, clients []*modelClient) {
	t.Helper()
	for _, c := range clients {
		m, member := s.KafkaMember(appMember(c.join.Consumer.ID))
		for p, timeline := range c.positions {
			stream := p.stream(s)
			if !member || stream == nil || c.heartbeats && !m.HasHadEpoch(c.epoch) || c.joining && !m.Held.Has(p.topic, p.number) {
				continue
			}
			g, _ := s.Group("/", stream.Name, "app")
			readers := slices.DeleteFunc(slices.Clone(g.Members), func(e Member) bool {
				returned := e.Role == Stopping && e.Revoked > 0 // its node stopped delivering before it was presumed down
				return e.Role == Waiting || e.Reach == PresumedDown || returned
			})
			if len(readers) != 1 || readers[0].Instance.ID != m.ID || timeline != stream.Timeline().ID {
				t.Fatalf("K3: %s reads %v in timeline %d of %d, and the group is %+v", m.ID, p, timeline, stream.Timeline().ID, g)
			}
		}
	}
}

// Whatever happens to the members and their topics, no partition has two readers, and all are read in the end.
func TestKafkaGroup_randomHistories(t *testing.T) {
	t.Parallel()
	for seed := range scaletest.Pick[uint64](12, 300) {
		version := []int{Release010, Version, Version, Version}[seed%4]
		t.Run(fmt.Sprint(seed), func(t *testing.T) { randomKafkaHistory(newKafkaWorldAt(t, version), rand.New(rand.NewPCG(seed, 1))) })
	}
}

func randomKafkaHistory(w *kafkaWorld, random *rand.Rand) {
	t := w.t
	topics := []string{"all", "plain", "x", "y"}
	draw := func(id string) *JoinKafkaGroup {
		some := slices.DeleteFunc(slices.Clone(topics), func(string) bool { return random.IntN(3) == 0 })
		assignors := []string{"range", "roundrobin", "sticky", "cooperative-sticky", "cooperative-sticky", "cooperative-sticky"}
		return kafkaJoin(id, assignors[random.IntN(len(assignors))], some...)
	}
	var clients []*modelClient
	for i := range 4 {
		clients = append(clients, &modelClient{join: draw(fmt.Sprint("m", i)), positions: map[modelPartition]int64{}, heartbeats: i < 2 && w.state.setsTargets()})
	}
	for range 300 {
		c := clients[random.IntN(len(clients))]
		switch n := random.IntN(20); {
		case n < 2 && c.heartbeats:
			c.heartbeat(w, true)
		case n < 11:
			c.step(w)
		case n == 11:
			w.leave(c.join.Consumer.ID)
		case n == 12 && !c.joining:
			c.join = draw(c.join.Consumer.ID)
		default:
			changeTopics(w, random)
		}
		checkState(t, w.state)
		checkReaders(t, w.state, clients)
	}
	restored, err := Restore(w.state.Encode())
	if err != nil || !bytes.Equal(restored.Encode(), w.state.Encode()) {
		t.Fatalf("the snapshot differs: %v", err)
	}
	checkState(t, restored)

	w.ok(&LeaveGroups{Node: "n1", Connections: []string{"s"}})
	for range 4 {
		for _, c := range clients {
			for first := true; first || c.joining; first = false {
				c.step(w)
			}
		}
	}
	read := map[string]bool{}
	for _, c := range clients {
		if _, settled := w.state.KafkaAssignment(appMember(c.join.Consumer.ID), nil); !settled {
			t.Errorf("K5: %s must still join again", c.join.Consumer.ID)
		}
		for p := range c.positions {
			read[p.stream(w.state).Name] = true
		}
	}
	for g := range w.state.Groups() {
		if !read[g.Stream] {
			t.Errorf("K5: nobody reads %s", g.Stream)
		}
	}
}

// changeTopics does one thing, which may be refused. The exchange "all" binds streams of the other topics.
func changeTopics(w *kafkaWorld, random *rand.Rand) {
	topic := []string{"x", "y"}[random.IntN(2)]
	streams := slices.Collect(w.state.Streams())
	if len(streams) == 0 || random.IntN(6) == 0 {
		w.do(w.createTopic(topic, 1+random.IntN(3)))
		w.do(&CreateStreams{Streams: []NewStream{w.newStream("plain")}})
		w.do(&CreateSuperStream{VHost: "/", Name: "all"})
		return
	}
	s := streams[random.IntN(len(streams))]
	ref := GroupRef{"/", s.Name, "app"}
	switch random.IntN(12) {
	case 0:
		w.grow(topic)
	case 1:
		w.do(&DeleteSuperStream{VHost: "/", Name: topic, KeepStreams: random.IntN(3) == 0})
	case 2:
		w.do(&DeleteStreams{Streams: []OldStream{{Incarnation: s.Incarnation}}})
	case 3:
		w.do(recoveryOf(s))
	case 4:
		w.do(&BindPartitions{VHost: "/", Name: "all", Partitions: []Partition{{Stream: s.Name, Key: s.Name}}})
	case 5:
		w.do(&UnbindPartition{"/", "all", s.Name, s.Name})
	case 6:
		w.do(&ActivateGroup{ref})
	case 7:
		w.do(&ReachMembers{"n1", []Reach{Connected, Connected, Disconnected, PresumedDown}[random.IntN(4)]})
	case 8, 9:
		w.do(&StoppedMember{ref, member("s")})
	default:
		if g, ok := w.state.Group("/", s.Name, "app"); ok {
			w.do(&JoinGroup{ref, g.Partition, member("s")})
		}
	}
}
