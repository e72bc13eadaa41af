package whole

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// This file has the operator's steps for groups, and checks K3, K5 and K6.

// The static group reads two topics of one partition: a plain stream, and a compact topic.
const (
	plainTopic  = "a"
	narrowTopic = "b"
)

// memberLifetime lets a group work for most of the time, although it waits a session for each killed member.
const memberLifetime = 20 * time.Second

// mixedKinds alternate, so that any three members in a row differ in how they hand partitions over.
var mixedKinds = []memberKind{
	{assignor: rangeAssignor}, {assignor: cooperativeAssignor}, {assignor: stickyAssignor, beats: true}, {},
	{assignor: roundRobinAssignor}, {assignor: cooperativeAssignor, static: true}, {assignor: rangeAssignor, beats: true}, {},
	{assignor: stickyAssignor}, {assignor: cooperativeAssignor}, {assignor: stickyAssignor, beats: true, static: true}, {},
}

// startKafkaGroups starts the mixed group, the static one, which uses an assignor, and those that a client leads.
func (w *world) startKafkaGroups(assignor string) {
	k := w.kafka
	if kafkaAssignors[assignor] == nil {
		w.fail("the script has an unknown assignor: %s", assignor)
	}
	if k.oneAddress { // the other seeds also get two members of one protocol, and groups that are sticky
		w.startMixedGroup(allProtocols...)
	} else {
		w.startMixedGroup(consumerProtocol)
	}
	k.static = w.newKafkaGroup(k, "static", 2, memberLifetime, w.addTopic(plainTopic, 0), w.addCompactTopic(narrowTopic))
	k.static.setKinds(memberKind{assignor: assignor, static: true})
	k.static.lasting = true
	k.static.byRange = assignor == rangeAssignor
	k.static.members.start()
	w.startLedGroups(true)
	k.startElection()
}

// startMixedGroup always has members of some protocols.
func (w *world) startMixedGroup(protocols ...memberProtocol) {
	k := w.kafka
	topic := w.addTopic(kafkaTopic, firstPartitions)
	k.absent = w.newKafkaGroup(k, "absent", 1, 0, topic)
	k.absent.setKinds(memberKind{assignor: rangeAssignor})
	k.mixed = w.newKafkaGroup(k, "mixed", len(allProtocols), memberLifetime, topic)
	k.mixed.protocols = protocols
	k.mixed.setKinds(mixedKinds...)
	k.mixed.started = k.seeds.IntN(len(mixedKinds))
	k.mixed.members.start()
	w.startBeaters()
}

// newKafkaGroup commits the beginning of each partition, and leaves the members stopped.
func (w *world) newKafkaGroup(k *kafkaApp, name string, members int, lifetime time.Duration, topics ...*flow) *kafkaGroup {
	g := &kafkaGroup{app: k, name: name, speaks: map[*instance]memberProtocol{}, activations: map[kafkaActivation]time.Time{}, handled: map[partitionOffset]kafkaHandling{}}
	for _, f := range topics {
		g.topics = append(g.topics, f.name)
	}
	c := k.open()
	defer c.Close()
	for _, p := range k.partitionsOf(g.topics...) {
		w.demand("K5", func() string {
			return unless(commitOffset(context.Background(), c, name, p.at(0)), fmt.Sprintf("%s can't commit in %v", name, p))
		})
	}
	for range members {
		g.members = append(g.members, k.newService("kafka member", topics[0], lifetime, g.run))
	}
	return g
}

func (k *kafkaApp) runningGroups() []*kafkaGroup {
	return slices.DeleteFunc(append([]*kafkaGroup{k.mixed, k.static}, k.led...), func(g *kafkaGroup) bool { return g == nil })
}

// checkKafkaGroup needs paused producers, and members that stay up.
func (w *world) checkKafkaGroup(g *kafkaGroup, logs kafkaLogs) {
	w.demand("K5", g.imbalance)
	w.demand("K3", func() string { return g.backlog(logs) })
	var read []storedLog
	for _, p := range g.app.partitionsOf(g.topics...) {
		read = append(read, logs[p])
	}
	w.demand("K5", func() string { return w.lagOf(g.name, read) })
}

// catalogView returns the metadata of a ready node.
func (w *world) catalogView() *catalog.State {
	return w.servingNode().node().AdminParts().Cluster.View()
}

// endKafkaGroups stops all members, and checks that the catalog forgets them.
func (w *world) endKafkaGroups() {
	k := w.kafka
	k.groupsEnd.Store(true)
	for _, g := range append(k.runningGroups(), k.absent) {
		w.pass(g.members.stop)
		t := w.trialIn(g.name)
		defer t.close()
		w.conduct(func() { // a static member does not leave by itself
			for _, s := range g.members {
				t.removeStatic(staticName(s.machine))
			}
		})
	}
	w.demand("K5", func() string {
		for g := range w.catalogView().Groups() {
			if isKafkaGroup(g) {
				return fmt.Sprintf("all members have ended, but the catalog has these of %s on %s: %+v", g.Name, g.Stream, g.Members)
			}
		}
		for g := range w.catalogView().KafkaGroups() {
			return fmt.Sprintf("all members have ended, but the catalog has these of %s: %+v", g.Name, g.Members)
		}
		return ""
	})
}

// isKafkaGroup tells whether a group reads one of the topics of a run.
func isKafkaGroup(g *catalog.Group) bool {
	return slices.Contains([]string{kafkaTopic, plainTopic, narrowTopic}, partitionIn(g.Stream).topic)
}

// growTopic accepts no finding, because Kafka's producers must cause none. A group that never commits
// rebalances meanwhile.
func (w *world) growTopic(count int) {
	k := w.kafka
	before := int(k.partitions.Load())
	watcher := w.newTrial("watcher")
	defer watcher.close()
	m := watcher.newMember(cooperativeAssignor, kafkaTopic)
	newcomer := watcher.newMember(cooperativeAssignor, kafkaTopic)
	var answered func()
	w.conduct(func() {
		watcher.share(m)
		answered = watcher.challenge(m, newcomer)
	})
	w.demand("K3", func() string {
		body := fmt.Sprintf(`{"partitions":%d}`, before+count)
		return unless(w.administer(http.MethodPost, "super-streams", kafkaTopic+"/grow", body), "stream grow fails")
	})
	k.partitions.Add(int32(count))
	w.events.add("added kafka partitions", count)
	added := k.partitionsOf(kafkaTopic)[before:]
	for _, p := range added {
		if k.route == nil { // a recovery would move that start
			k.ledger.addCommit(newCommitLog(k.absent.name, p, groupPosition{}))
		}
	}
	w.conduct(func() {
		for _, p := range added {
			watcher.expectOffset("after stream grow", p.at(0))
		}
		if answered(); slices.ContainsFunc(added, newcomer.holds) {
			watcher.fail("a join that began before stream grow gets %v", newcomer.held)
		}
		watcher.share(m, newcomer)
		m.leave()
		newcomer.leave()
	})
}

// hitRebalance causes a fault while a member of the mixed group is stopping. Each node has also begun a
// scripted handover, which must survive the fault.
func (w *world) hitRebalance(verb, aim string) {
	k := w.kafka
	finishHandovers := w.beginHandovers()
	deployed := k.mixed.members[rand.IntN(len(k.mixed.members)):][:1]
	w.pass(deployed.stop)
	deployed.start()
	var target *machine
	for end := time.Now().Add(awaitTimeout); target == nil && time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		target = w.stoppingAt(k.mixed.name)
	}
	if target == nil {
		target = w.servingNode()
	} else {
		w.events.add("faults in a rebalance", 1)
	}
	for _, m := range w.where(w.serves) {
		if aim == "metadata" && m.node().AdminParts().Cluster.RaftStatus().Leads {
			target = m
		}
	}
	w.sleep(rand.N(heartbeatEvery) >> rand.IntN(6))
	w.perform(parseStep(verb + " " + target.name()))
	w.sleep(time.Second + rand.N(4*time.Second))
	w.perform(parseStep("settle"))
	finishHandovers()
}

// stoppingAt returns the node through which a stopping member of a group has joined, or nil.
func (w *world) stoppingAt(group string) *machine {
	view := w.catalogView()
	for g := range view.Groups() {
		for _, m := range g.Members {
			if g.Name != group || m.Role != catalog.Stopping {
				continue
			}
			if kafka, is := view.KafkaMember(catalog.KafkaMemberRef{VHost: g.VHost, Group: group, ID: m.Instance.ID}); is {
				return w.machine(nodeNumber(string(kafka.Node)))
			}
			return w.machine(nodeNumber(string(m.Node)))
		}
	}
	return nil
}

// rollSlowly checks K6. A stream member leaves its group with its connection, so a deploy first replaces those.
func (w *world) rollSlowly(away time.Duration) {
	k := w.kafka
	k.held.Store(true)
	k.mixed.setKinds(slices.DeleteFunc(slices.Clone(mixedKinds), func(kind memberKind) bool { return kind.assignor == "" })...)
	w.pass(k.mixed.members.stop)
	k.mixed.members.start()
	w.awaitQuietGroups()
	k.rolling.Store(true)
	for _, m := range w.where((*machine).runs) {
		waitAndCheck := w.abandonMember(m)
		w.perform(parseStep("stop " + m.name()))
		w.pass(func() { <-m.process.life.Done() })
		waitAndCheck(away)
		w.perform(parseStep("settle"))
	}
	w.sleep(2 * heartbeatEvery)
	k.rolling.Store(false)
	k.mixed.setKinds(mixedKinds...)
	if slices.Contains(k.mixed.protocols, streamProtocol) {
		w.pass(k.mixed.members.stop)
		k.mixed.members.start()
	}
	k.resume()
}

// awaitQuietGroups waits until each running group has just its live members, and no rebalance is left to come.
func (w *world) awaitQuietGroups() {
	groups := w.kafka.runningGroups()
	for _, g := range groups {
		w.demand("K5", func() string {
			if led, exists := w.catalogView().KafkaGroup(g.app.vhost, g.name); exists && led.IsLed() {
				return cmp.Or(unsettled(led, len(g.members)), g.imbalance())
			}
			kafkaMembers := 0
			if kafka, exists := w.catalogView().KafkaGroup(g.app.vhost, g.name); exists {
				kafkaMembers = len(kafka.Members)
			}
			for entry := range w.catalogView().Groups() {
				streamConsumers := slices.DeleteFunc(slices.Clone(entry.Members), func(m catalog.Member) bool { return m.Kafka })
				if entry.Name == g.name && kafkaMembers+len(streamConsumers) != len(g.members) {
					return fmt.Sprintf("%s has %d processes, but %d Kafka members, and these on %s: %+v", g.name, len(g.members), kafkaMembers, entry.Stream, entry.Members)
				}
			}
			return g.imbalance()
		})
	}
	w.sleep(recoveryTime) // a held join may still be running
}
