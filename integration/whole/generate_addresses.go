package whole

import "fmt"

// spareMachines is the number of the first machine that never starts. Moved nodes get the addresses of those.
const spareMachines = 100

// spell draws how all nodes advertise themselves, and how their join lists name them.
func (g *generator) spell() {
	spellings := []string{"ip", "name"}
	g.advertise = spellings[g.IntN(2)]
	g.say("set %s advertise=%s join-by=%s", nodeNames(upTo(nodesMax), " "), g.advertise, spellings[g.IntN(2)])
}

// move gives a node a new IP address, or lets two nodes swap theirs. Sometimes the names lag behind.
// The cluster settles first, because nodes that move in each other's absence need cluster join.
func (g *generator) move() {
	g.say("settle")
	nodes := g.some(2)
	moved := nodeNames(nodes, " ")
	pair := moved
	if len(nodes) == 1 {
		pair += fmt.Sprint(" n", spareMachines+g.IntN(2))
	}
	if g.oneIn(2) {
		g.say("lookups stale")
	}
	g.say("swap %s", pair)
	g.say("start %s", moved)
	g.pause()
	g.say("lookups fast")
}

// mistype starts a node with a wrong address, and then with the right one.
func (g *generator) mistype() {
	node := g.pick()
	g.say("kill n%d", node)
	g.say("set n%d advertise=%s", node, []spelling{mistyped, mistyped, wrongIP}[g.IntN(3)])
	g.say("start n%d", node)
	g.pause()
	g.say("kill n%d", node)
	g.say("set n%d advertise=%s", node, g.advertise)
	g.say("start n%d", node)
}

// silenceNameServer slows lookups until the cluster next settles.
func (g *generator) silenceNameServer() {
	g.say("lookups slow")
	[]func(){g.outage, g.outage, g.add, g.roll}[g.IntN(4)]()
}

func (g *generator) isolate() { g.say("isolate %d %s", g.IntN(100), oneOf(g.Rand, "2s 12s 25s")) }

func (g *generator) roll() { g.say("roll") }

// reuse puts machines to another use, or a member's address to a new node.
func (g *generator) reuse() {
	if g.used == nodesMax || len(g.staying) < 3 || g.oneIn(2) {
		g.remove()
		g.say("settle")
		g.say("namesake")
		g.say("settle")
		g.say("strangers")
		return
	}
	old := g.pick()
	g.used++
	g.staying = append(g.staying, g.used)
	g.configure(g.used, g.used)
	g.say("settle")
	g.say("succeed n%d n%d", old, g.used)
	g.removeNodes("", []int{old})
}

// rehost replaces a node under its name at another address. Its former host returns during an outage.
func (g *generator) rehost() {
	if !g.prepareForLoss() {
		return
	}
	node := g.pick()
	g.say("rehost n%d n%d", node, spareMachines+2) // move takes the first two
	g.say("settle")
	g.say("unwiped n%d %s", node, oneOf(g.Rand, "most most all"))
}
