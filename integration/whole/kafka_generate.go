package whole

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// GenerateKafka returns a script that aims faults into the bursts of Kafka's producers.
//
// The moves of Generate rarely meet a batch in flight. And a fast burst alone is not enough, because all its batches
// fail together. Records get lost when one batch fails and the next one reaches the new leader, so the pace varies.
func GenerateKafka(seed uint64) Script {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 4)), settings: "expect=3"}
	g.say("latency %d", seed)
	g.say("traffic 1 2s seed=%d", seed)
	g.say("kafka %s", []string{"direct", "one-address"}[seed%2])
	if seed%4 != 1 {
		g.say("pack")
	}
	g.grow(3)
	g.say("settle")
	if seed%3 == 0 { // each partition then has a node without a replica
		g.grow(1)
		g.say("settle")
	}
	g.say("calls")
	if seed%3 == 1 {
		g.say("calls large")
	}
	g.say("lengthen %s", []string{"cut", "freeze"}[seed/2%2])
	g.say("groups %s", []string{cooperativeAssignor, roundRobinAssignor, rangeAssignor, stickyAssignor}[seed%4])
	codecs := slices.Sorted(maps.Keys(kafkaCodecs))
	first := int(seed % uint64(len(codecs)))
	g.say("produce %s %s %s", codecs[first], codecs[(first+1)%len(codecs)], codecs[g.IntN(len(codecs))])
	g.say("deploy")
	faults := []string{"kill", "cut", "drain", "drain", oneOf(g.Rand, "kill cut stop stop")}
	grown := g.IntN(len(faults))
	forGroups := g.IntN(len(faults))
	for step, i := range g.Perm(len(faults)) {
		if step == grown {
			g.say("grow %s %d", kafkaTopic, 1+seed/2%3)
		}
		g.faultInBurst(faults[i])
		if step == forGroups {
			g.testGroups(seed)
		}
	}
	if seed%3 == 2 {
		g.grow(2)
		g.say("settle")
		g.say("salvage")
		g.say("settle")
	}
	g.say("burst %v", g.pace())
	moves := []func(){g.outage, g.outage, g.kill, g.cut, g.roll, g.replace, g.remove, g.empty, g.restore}
	moves[g.IntN(len(moves))]()
	g.pause()
	return Script(g.script.String())
}

// testGroups takes the seeds in turn, so that any six in a row have each step with both kinds of address.
func (g *generator) testGroups(seed uint64) {
	if seed%3 == 1 {
		g.say("roll 15s")
		return
	}
	g.say("wait 1s")
	g.say("trials")
	g.say("rebalance %s %s", oneOf(g.Rand, "kill kill cut stop"), oneOf(g.Rand, "member metadata"))
	if seed%3 == 0 {
		g.say("evict cut")
	} else {
		g.say("evict hang")
	}
	g.say("settle")
}

// pace lasts from less than a round trip to more than a handover.
func (g *generator) pace() time.Duration { return time.Millisecond << g.IntN(7) }

func (g *generator) faultInBurst(fault string) {
	g.say("wait 1s") // franz-go has only one batch in flight until a node has accepted one
	g.say("burst %v %s %d", g.pace(), fault, g.IntN(firstPartitions))
	g.say("wait 1s")
	if fault == "cut" {
		for range 4 + g.IntN(4) {
			g.say("wait 1s")
			g.say("visit")
		}
	}
	g.say("settle")
}
