package whole

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// This file records what the members of a group hold and handle, and checks K3 and K7 from that.

// recoveryTime is how long a member may take, after a fault, to learn that the cluster has given it up. It is
// franz-go's longest backoff, plus a heartbeat.
const recoveryTime = 5*time.Second + heartbeatEvery

// kafkaGroup is a consumer group on Kafka's topics. It has committed before its first member starts.
type kafkaGroup struct {
	app     *kafkaApp
	name    string
	topics  []string
	members services
	// lasting means that the members' sessions outlast every fault, so that none has a reason to lose a partition.
	lasting bool
	// byRange means that partitions of the same number must stay together.
	byRange bool
	// protocols are those of which it always starts a member.
	protocols []memberProtocol

	mu          sync.Mutex   // guards all below
	kinds       []memberKind // new processes take them in turn
	started     int
	speaks      map[*instance]memberProtocol  // its processes
	onKafka     []*kafkaMember                // its processes on franz-go, also the ended ones
	activations map[kafkaActivation]time.Time // when each running activation began
	handled     map[partitionOffset]kafkaHandling
}

// kafkaActivation is the time for which a member has a partition.
type kafkaActivation struct {
	member    *instance
	partition topicPartition
}

type kafkaHandling struct {
	by        *instance
	at, since time.Time // since is the beginning of the activation
}

func (g *kafkaGroup) setKinds(kinds ...memberKind) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.kinds = kinds
}

// nextKind skips to a kind whose protocol the group lacks, if there is one.
func (g *kafkaGroup) nextKind(in *instance) memberKind {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.speaks, func(other *instance, _ memberProtocol) bool { return other.life.Err() != nil })
	running := slices.Collect(maps.Values(g.speaks))
	g.started++
	for skipped := range g.kinds {
		if p := g.kinds[(g.started+skipped)%len(g.kinds)].protocol(); slices.Contains(g.protocols, p) && !slices.Contains(running, p) {
			g.started += skipped
			break
		}
	}
	kind := g.kinds[g.started%len(g.kinds)]
	g.speaks[in] = kind.protocol()
	return kind
}

func (g *kafkaGroup) addKafkaMember(m *kafkaMember) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.onKafka = append(g.onKafka, m)
}

// anyKafkaMember returns a running member on franz-go, or nil. It prefers one that has a partition.
func (g *kafkaGroup) anyKafkaMember() (found *kafkaMember) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range g.onKafka {
		if m.in.signaled.Err() != nil {
			continue
		}
		found = m
		for t := range g.activations {
			if t.member == m.in {
				return m
			}
		}
	}
	return found
}

// isWorking tells whether a running member has a partition.
func (g *kafkaGroup) isWorking() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for t := range g.activations {
		if t.member.life.Err() == nil {
			return true
		}
	}
	return false
}

// undisturbed tells whether no fault can explain what happens to an activation that began at one time, from another time on.
func (k *kafkaApp) undisturbed(began, from time.Time) bool {
	return k.calm.since(began) || k.calm.since(from.Add(-recoveryTime))
}

// mustKeep tells whether a member that has had its partitions since some time must not be replaced.
func (g *kafkaGroup) mustKeep(since time.Time) bool {
	return g.lasting || g.app.undisturbed(since, time.Now())
}

// begin checks that the partition's previous member has stopped. The activation counts from the time when the member was
// given the partition, because franz-go reports an assignment only after its pending commit. During a fault, that can
// outlast the session, so that the assignment is out of date.
func (g *kafkaGroup) begin(next kafkaActivation, given time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if next.member.life.Err() != nil {
		return
	}
	for previous, began := range g.activations {
		switch {
		case previous.member.life.Err() != nil:
			delete(g.activations, previous)
		case previous.partition == next.partition && previous != next && g.mustKeep(began) && g.mustKeep(given):
			g.app.fail("K7: a member of %s gets %v before the previous one has stopped", g.name, next.partition)
		}
	}
	g.activations[next] = given
	g.app.events.add("kafka activations", 1)
}

func (g *kafkaGroup) end(t kafkaActivation) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.activations, t)
}

// handle is a member's work. Each member commits before it gives a partition up, so a handover must repeat nothing.
func (g *kafkaGroup) handle(in *instance, number int, at partitionOffset) {
	if in.life.Err() != nil {
		return
	}
	g.app.report(g.app.ledger.see(number, at))
	g.mu.Lock()
	defer g.mu.Unlock()
	previous, repeated := g.handled[at]
	g.handled[at] = kafkaHandling{by: in, at: time.Now(), since: g.activations[kafkaActivation{member: in, partition: at.partition}]}
	switch {
	case !repeated, previous.by.killed.Load():
	case g.app.rolling.Load():
		g.app.fail("K6: during a rolling restart, %s handles %v again", g.name, at)
	case g.app.undisturbed(previous.since, previous.at):
		g.app.fail("K7: without any fault, %s handles %v again after %v", g.name, at, time.Since(previous.at))
	}
}

// backlog names a record that the group has not handled, or returns "".
func (g *kafkaGroup) backlog(logs kafkaLogs) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.app.partitionsOf(g.topics...) {
		for _, e := range logs[p].entries {
			if at := p.at(int64(e.offset)); g.handled[at].by == nil {
				return fmt.Sprintf("%s has not handled %v; that log ends with offset %d", g.name, at, logs[p].last().offset)
			}
		}
	}
	return ""
}

// imbalance returns "" if each partition has one member, and each member has its share.
func (g *kafkaGroup) imbalance() string { return g.imbalanceWithout(nil) }

// imbalanceWithout leaves out a member that the cluster must have given up, unless that is nil.
func (g *kafkaGroup) imbalanceWithout(lost *instance) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	members := len(g.members)
	if lost != nil {
		members--
	}
	holders := map[topicPartition][]*instance{}
	for t := range g.activations {
		if t.member.life.Err() == nil && t.member != lost {
			holders[t.partition] = append(holders[t.partition], t.member)
		}
	}
	if why := unfair(g.app.partitionsOf(g.topics...), holders, members, g.byRange); why != "" {
		return "in " + g.name + ", " + why
	}
	return ""
}

// unfair judges an assignment to so many members. The assignor range shares out the numbers instead of the partitions.
func unfair[Member comparable](partitions []topicPartition, holders map[topicPartition][]Member, members int, byRange bool) string {
	shares := map[Member]int{}
	byNumber := map[int32]Member{}
	total := 0
	for _, p := range partitions {
		if len(holders[p]) != 1 {
			return fmt.Sprintf("%v has %d members", p, len(holders[p]))
		}
		holder := holders[p][0]
		if other, found := byNumber[p.number]; found && byRange {
			if other != holder {
				return fmt.Sprintf("the partitions with the number %d have different members", p.number)
			}
			continue
		}
		byNumber[p.number] = holder
		shares[holder]++
		total++
	}
	counts := slices.Sorted(maps.Values(shares))
	isEven := len(counts) == min(members, total) && counts[len(counts)-1]-counts[0] <= 1
	return unless(isEven, fmt.Sprintf("the shares of %d members are %v", members, counts))
}
