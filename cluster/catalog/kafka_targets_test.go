package catalog

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/scaletest"
)

// readers lets the clients work until nothing moves, and returns the client that reads each partition.
func readers(w *kafkaWorld, clients []*modelClient) map[modelPartition]*modelClient {
	for range 4 {
		for _, c := range clients {
			for first := true; first || c.joining; first = false {
				c.step(w)
			}
		}
	}
	checkState(w.t, w.state)
	all := map[modelPartition]*modelClient{}
	for _, c := range clients {
		for p := range c.positions {
			all[p] = c
		}
	}
	return all
}

func newModelClient(id, assignor string, topics ...string) *modelClient {
	return &modelClient{join: kafkaJoin(id, assignor, topics...), positions: map[modelPartition]int64{}, heartbeats: assignor == "uniform"}
}

func TestSticky_movesOnlyTheNewcomersOrTheLeaversShare(t *testing.T) {
	t.Parallel()
	for _, assignor := range stickyAssignors {
		for seed := range scaletest.Pick[uint64](3, 40) {
			t.Run(fmt.Sprint(assignor, "/", seed), func(t *testing.T) { joinAndLeave(newKafkaWorld(t), assignor, rand.New(rand.NewPCG(seed, 2))) })
		}
	}
}

func joinAndLeave(w *kafkaWorld, assignor string, random *rand.Rand) {
	topics := []string{"x", "y", "z"}[:1+random.IntN(3)]
	total := 0
	for _, topic := range topics {
		partitions := 1 + random.IntN(16)
		w.ok(w.createTopic(topic, partitions))
		total += partitions
	}
	var clients []*modelClient
	var before map[modelPartition]*modelClient
	for range 12 {
		var changed *modelClient
		if len(clients) < 2 || random.IntN(3) > 0 {
			changed = newModelClient(fmt.Sprint("m", random.Uint32()), assignor, topics...)
			clients = append(clients, changed)
		} else {
			at := random.IntN(len(clients))
			changed = clients[at]
			clients = slices.Delete(clients, at, at+1)
			w.leave(changed.join.Consumer.ID)
		}
		now := readers(w, clients)
		w.want("partitions with a reader", len(now), total)
		for p, c := range now {
			if before[p] != c && before[p] != changed && c != changed {
				w.t.Fatalf("%v has moved from %s to %s, when %s came or went", p, before[p].join.Consumer.ID, c.join.Consumer.ID, changed.join.Consumer.ID)
			}
		}
		for _, c := range clients {
			isEven := len(c.positions) == total/len(clients) || c != changed && len(c.positions) == (total+len(clients)-1)/len(clients)
			if !isEven {
				w.t.Fatalf("%s has %d of %d partitions among %d members", c.join.Consumer.ID, len(c.positions), total, len(clients))
			}
		}
		before = now
	}
}

// Without stickiness, the targets are the members that the previous release's entries elect. So an upgrade moves nothing.
func TestTargets_byNumberAreThoseOfThePreviousRelease(t *testing.T) {
	t.Parallel()
	for seed := range scaletest.Pick[uint64](10, 200) {
		play := func(version int) (history []map[string]MemberID) {
			random := rand.New(rand.NewPCG(seed, 3))
			w := newKafkaWorldAt(t, version)
			w.ok(w.createTopic("x", 5))
			w.ok(w.createTopic("y", 3))
			streams := w.state.KafkaTopic("/", "x").Streams
			assignor := []string{"range", "roundrobin"}[random.IntN(2)]
			for range 20 {
				id := fmt.Sprint("m", random.IntN(6))
				consumer := member(id + "s")
				for i, stream := range streams {
					change := GroupChange{Do: Join, Group: GroupRef{"/", stream, "app"}, Partition: i, Member: consumer}
					switch random.IntN(6) {
					case 0:
						change.Instance = Instance{ID: consumer.Connection}
					case 1:
					default:
						change.Do = Leave
					}
					w.do(&ChangeGroups{Changes: []GroupChange{change}})
				}
				if random.IntN(4) == 0 {
					w.leave(id)
				} else {
					w.ok(kafkaJoin(id, assignor, []string{"x", "y"}[:1+random.IntN(2)]...))
				}
				elected := map[string]MemberID{}
				for g := range w.state.Groups() {
					elected[g.Stream] = g.Members[g.elect(-1)].MemberID
				}
				history = append(history, elected)
			}
			return history
		}
		if then, now := play(Release010), play(Version); !slices.EqualFunc(then, now, maps.Equal) {
			t.Fatalf("seed %d elects\n%v\nand the previous release\n%v", seed, now, then)
		}
	}
}

// BenchmarkKafkaGroup_joinAndLeave times the two commands in a group of 1,000 partitions.
func BenchmarkKafkaGroup_joinAndLeave(b *testing.B) {
	for _, members := range []int{1, 100, 3_000} {
		b.Run(fmt.Sprint(members), func(b *testing.B) {
			w := newKafkaWorld(&testing.T{})
			w.ok(w.createTopic("x", 1_000))
			all := &ChangeKafkaMembers{VHost: "/", Group: "app"}
			for i := range members {
				all.Changes = append(all.Changes, KafkaMemberChange{Reconcile: w.reconcile(uniform(fmt.Sprint("m", i), "x"), 0, nil)})
			}
			s, _, _ := w.state.Do(Command{Body: all})
			join := Command{Body: alone(w.reconcile(uniform("late", "x"), 0, nil))}
			for b.Loop() {
				next, _, _ := s.Do(join)
				m, _ := next.KafkaMember(appMember("late"))
				next.Do(Command{Body: &LeaveKafkaGroup{VHost: "/", Group: "app", Members: []KafkaGeneration{{m.ID, m.Generation}}}})
			}
		})
	}
}
