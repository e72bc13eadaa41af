package whole

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/cluster/catalog"
)

// The files kafka_led*.go check K18. This one has the groups on franz-go that a client leads. They are kafkaGroups, so
// K3 to K8 apply to them too.

// customAssignor is one of franz-go's assignors under a name that the port does not know.
type customAssignor struct{ kgo.GroupBalancer }

// ProtocolName implements kgo.GroupBalancer.
func (a customAssignor) ProtocolName() string { return "custom-" + a.GroupBalancer.ProtocolName() }

// ledGroups gives each kind of member a group of its own, so that every fault meets all of them.
var ledGroups = []struct {
	name string
	kind memberKind
}{
	{"led-eager", memberKind{assignor: roundRobinAssignor, custom: true}},
	{"led-cooperative", memberKind{assignor: cooperativeAssignor, custom: true}},
	{"led-static", memberKind{assignor: rangeAssignor, custom: true, static: true}},
}

// startLedGroups starts two members of each. With beforeDeploy, those that are not static lack the custom assignor.
func (w *world) startLedGroups(beforeDeploy bool) {
	k := w.kafka
	for _, led := range ledGroups {
		g := w.newKafkaGroup(k, led.name, 2, memberLifetime, w.addTopic(kafkaTopic, firstPartitions))
		kind := led.kind
		kind.custom = kind.static || !beforeDeploy
		g.setKinds(kind)
		g.lasting = kind.static && k.route == nil // a switch or a restore removes every member
		g.members.start()
		k.led = append(k.led, g)
	}
}

// deployAssignor restarts the members in turn with the custom assignor in front of their known one. The cluster is
// healthy, so K7 lets the change repeat no record.
func (w *world) deployAssignor() {
	k := w.kafka
	k.held.Store(true)
	w.awaitQuietGroups()
	var changing []*kafkaGroup
	for i, g := range k.led {
		if kind := ledGroups[i].kind; !kind.static {
			kind.fallsBack = true
			g.setKinds(kind)
			changing = append(changing, g)
		}
	}
	for member := range 2 {
		for _, g := range changing {
			if w.isLed(g) {
				w.fail("K18: a client leads %s, although a member lacks the custom assignor", g.name)
			}
			w.pass(g.members[member:][:1].stop)
			g.members.start()
		}
		w.sleep(2 * heartbeatEvery)
		for _, g := range changing {
			w.demand("K18", g.imbalance)
		}
	}
	for _, g := range changing {
		w.demand("K18", func() string { return unless(w.isLed(g), "after a deploy, no client leads "+g.name) })
		w.events.add("deploys of a custom assignor", 1)
	}
	k.held.Store(false)
}

func (w *world) isLed(g *kafkaGroup) bool {
	if w.servingNode() == nil {
		return false
	}
	found, exists := w.catalogView().KafkaGroup(g.app.vhost, g.name)
	return exists && found.IsLed()
}

// unsettled returns "" if a led group has just so many members, and no rebalance runs.
func unsettled(g *catalog.KafkaGroup, members int) string {
	isQuiet := len(g.Members) == members && g.Led.Phase == catalog.LedStable
	return unless(isQuiet, fmt.Sprintf("%s has %d processes, but is %s with %d members", g.Name, members, g.Led.Phase, len(g.Members)))
}

// countGroups notes which groups a client leads, and has given partitions, as a step begins. It does the same for protocols.
func (w *world) countGroups(s step) {
	hitsAll := slices.Contains([]string{"kill", "cut", "switch", "failover"}, s.verb)
	hitsTopic := slices.Contains([]string{"grow", "restore"}, s.verb) && slices.Contains(s.words, kafkaTopic)
	if w.kafka == nil || !hitsAll && !hitsTopic {
		return
	}
	w.countProtocols(s.verb)
	for _, g := range w.kafka.led {
		if w.isLed(g) && g.isWorking() {
			w.events.add(g.name+" in a "+s.verb, 1)
		}
	}
}

// ledEvents returns what countGroups counts for some steps.
func ledEvents(verbs ...string) (events []string) {
	for _, verb := range verbs {
		for _, led := range ledGroups {
			events = append(events, led.name+" in a "+verb)
		}
	}
	return events
}
