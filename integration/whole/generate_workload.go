package whole

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

func oneOf(random *rand.Rand, words string) string {
	list := strings.Fields(words)
	return list[random.IntN(len(list))]
}

// traffic draws the application. Each stream costs CPU time on three nodes, so few seeds have all parts.
func (g *generator) traffic() {
	relay := " relay=" + oneOf(g.Rand, "equal other quiet")
	parts := []string{"", "", " group", " group", relay, " group" + relay}[g.IntN(6)]
	g.say("traffic 1 500ms seed=%d restarts=%s limit=100000 offsets%s", g.Uint32(), oneOf(g.Rand, "4s 8s"), parts)
}

// drew tells whether the script so far has a text.
func (g *generator) drew(text string) bool { return strings.Contains(g.script.String(), text) }

// interlude sometimes adds a move for the checks of the application and of the votes.
func (g *generator) interlude() {
	switch n := g.IntN(24); {
	case n < 4:
		g.changeWorkload()
	case n < 8:
		g.faultAfterCalm()
	case n < 9:
		g.oldCopyInMinority()
	case n < 10:
		g.empty()
	case n < 14 && g.drew("replace-after") && !g.drew(deadVoterWait):
		g.deadVoter()
	}
}

func (g *generator) changeWorkload() {
	switch {
	case g.drew("relay=") && g.oneIn(2):
		grow := fmt.Sprint("grow out ", g.growth)
		g.say("%s", []string{"prefix", grow, grow + "\nprefix"}[g.IntN(3)])
	case g.drew("relay="), g.drew(" group"):
		g.say("grow in %d", g.growth)
	}
}

// faultAfterCalm draws a single fault, for which the limits on lost offsets are the tightest.
func (g *generator) faultAfterCalm() {
	g.say("settle")
	if g.oneIn(2) {
		g.changeWorkload()
	} else if g.drew(" group") {
		g.say("bind")
	}
	g.say("wait %dms", 3000+g.IntN(2000))
	if g.oneIn(4) {
		g.outage()
	} else {
		g.say("leader %s", oneOf(g.Rand, "kill kill stop drain"))
	}
	g.say("wait 2s")
}

// revoke takes a permission away, mostly for the length of another move.
func (g *generator) revoke() {
	hitLeader := func() { g.say("leader %s %s", oneOf(g.Rand, "drain drain stop kill"), javaStream) }
	g.say("settle")
	g.say("revoke %s", oneOf(g.Rand, "read write both"))
	moves := []func(){g.pause, hitLeader, hitLeader, hitLeader, g.add, g.remove, g.kill, g.cut}
	moves[g.IntN(len(moves))]()
	g.say("wait %dms", g.IntN(4000))
	g.say("settle")
	g.say("grant")
}

const deadVoterWait = "wait 14500ms"

// deadVoter keeps a node down for longer than replicas.replace_after.
func (g *generator) deadVoter() {
	g.grow(max(votersMin+1-len(g.staying), 0))
	g.say("settle")
	g.say("kill n%d", g.pick())
	g.say("quorum")
	g.say(deadVoterWait)
}

// oldCopyInMinority starts an old copy beside nodes that would be a quorum with its vote.
func (g *generator) oldCopyInMinority() {
	if !g.prepareForLoss() || len(g.staying) < votersMin {
		return
	}
	node := g.pick()
	others := slices.DeleteFunc(slices.Clone(g.staying), func(other int) bool { return other == node })
	g.snapshot(node)
	g.say("wait 8s") // a later generation
	g.say("restore n%d", node)
	g.say("kill %s", nodeNames(others[len(g.staying)/2:], " "))
	g.say("start n%d", node)
	g.say("wait 5s")
}
