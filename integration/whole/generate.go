package whole

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const (
	// nodesMax bounds the machines of a seed. It exceeds raft's five voters.
	nodesMax = 7
	// movesPerSeed is the number of the operator's random moves. Most take several steps.
	movesPerSeed = 5
)

// generator draws a script. It doesn't know which calls will succeed, so its lists are only likely to be true.
type generator struct {
	*rand.Rand
	script    strings.Builder
	used      int    // the machines n1 to this one have started
	staying   []int  // those that it has not tried to remove
	copied    []int  // those with a snapshot
	settings  string // that all nodes share
	racks     int
	growth    int    // how many partitions the step grow adds
	advertise string // how the nodes spell their own addresses
	// bareFirst means that n1 has no join list, and listAll that the lists name every machine from the beginning.
	bareFirst, listAll bool
	// reckless means that disks are replaced without letting the cluster settle first.
	reckless bool
}

// Generate returns the script of a seed.
func Generate(seed uint64) Script {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), growth: 1 + int(seed%3)}
	g.say("latency %d", seed)
	g.spell()
	g.found()
	moves := []func(){
		g.add, g.add, g.addUnreachable, g.interrupt, g.interrupt, g.remove, g.remove, g.replace, g.drain, g.define, g.overlap,
		g.kill, g.kill, g.stop, g.startAll, g.outage, g.outage, g.cut, g.empty, g.restore, g.restore,
		g.move, g.mistype, g.silenceNameServer, g.roll, g.reuse, g.isolate,
	}
	for range movesPerSeed {
		moves[g.IntN(len(moves))]()
		g.pause()
		if g.oneIn(5) {
			g.say("quorum")
		}
		if g.oneIn(6) {
			g.snapshot(g.pick())
		}
		g.interlude()
	}
	if g.oneIn(6) {
		g.rehost()
	}
	if g.oneIn(4) {
		g.revoke()
	}
	return Script(g.script.String())
}

func (g *generator) say(format string, args ...any) { fmt.Fprintf(&g.script, format+"\n", args...) }
func (g *generator) oneIn(n int) bool               { return g.IntN(n) == 0 }
func (g *generator) pick() int                      { return g.staying[g.IntN(len(g.staying))] }

// some picks from one to most of the staying nodes.
func (g *generator) some(most int) []int {
	nodes := slices.Clone(g.staying)
	g.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes[:min(1+g.IntN(max(most, 1)), len(nodes))]
}

func upTo(last int) (nodes []int) {
	for node := 1; node <= last; node++ {
		nodes = append(nodes, node)
	}
	return nodes
}

// pause lasts from 1 ms to 5 s, or until just after one of the next log lines, which hits narrow windows.
func (g *generator) pause() {
	if g.oneIn(2) {
		g.say("await %d", 1+g.IntN(4))
	} else {
		g.say("wait %v", time.Duration(math.Pow(5000, g.Float64()))*time.Millisecond)
	}
}

func (g *generator) found() {
	founders := []int{1, 1, 1, 2, 3, 3, 3, 5}[g.IntN(8)]
	g.bareFirst = founders == 1 && !g.oneIn(3)
	g.listAll = g.oneIn(2)
	g.reckless = g.oneIn(12)
	g.racks = []int{0, 0, 2, 3}[g.IntN(4)]
	g.settings = fmt.Sprint("expect=", founders)
	if g.oneIn(4) {
		g.settings += " replace-after=10s"
	}
	g.traffic()
	if founders == 1 { // the first node has no join list while it founds the cluster
		g.say("start n1")
		g.used = 1
		g.staying = []int{1}
		g.say("expect ready n1")
		g.snapshot(1)
		g.configure(1, nodesMax)
		g.grow(g.IntN(3))
	} else {
		g.grow(founders)
	}
	if g.oneIn(3) {
		g.crash()
	} else {
		g.say("settle")
	}
}

func (g *generator) configure(node, listed int) {
	if g.listAll {
		listed = nodesMax
	}
	join := nodeNames(upTo(listed), ",")
	if node == 1 && g.bareFirst {
		join = "none"
	}
	rack := ""
	if g.racks > 0 {
		rack = fmt.Sprint(" rack=r", node%g.racks)
	}
	g.say("set n%d join=%s %s%s", node, join, g.settings, rack)
}

// grow starts new nodes at once.
func (g *generator) grow(count int) {
	added := upTo(min(g.used+count, nodesMax))[g.used:]
	if len(added) == 0 {
		return
	}
	g.used += len(added)
	g.staying = append(g.staying, added...)
	for _, node := range added {
		g.configure(node, g.used)
	}
	g.say("start %s", nodeNames(added, " "))
}

func (g *generator) add() { g.grow([]int{1, 1, 2, 3}[g.IntN(4)]) }

// addUnreachable starts a node behind a firewall, and opens that later.
func (g *generator) addUnreachable() {
	if g.used == nodesMax {
		return
	}
	g.say("close n%d", g.used+1)
	g.grow(1)
	g.say("wait 1s")
	g.say("expect unknown n%d", g.used)
	g.say("open n%d", g.used)
}

func (g *generator) remove() {
	if len(g.staying) > 1 {
		g.removeNodes("", g.some(min(3, len(g.staying)-1)))
	}
}

func (g *generator) removeNodes(prefix string, nodes []int) {
	via := g.pick()
	g.staying = slices.DeleteFunc(g.staying, func(node int) bool { return slices.Contains(nodes, node) })
	g.say("%sremove %s via n%d", prefix, nodeNames(nodes, " "), via)
}

// interrupt lets nodes crash in the middle of a change of the members.
func (g *generator) interrupt() {
	[]func(){g.add, g.remove}[g.IntN(2)]()
	g.crash()
}

// crash kills nodes just after one of the next log lines.
func (g *generator) crash() {
	g.say("await %d", 1+g.IntN(8))
	[]func(){g.kill, g.outage}[g.IntN(2)]()
}

// replace adds a node for one that runs or is dead.
func (g *generator) replace() {
	old := g.pick()
	if g.oneIn(2) {
		g.say("kill n%d", old)
	}
	g.grow(1)
	if len(g.staying) > 1 {
		g.pause()
		g.removeNodes("", []int{old})
	}
}

func (g *generator) drain() {
	g.say("%s n%d via n%d", []string{"drain", "undrain"}[g.IntN(2)], 1+g.IntN(g.used), g.pick())
}

func (g *generator) define() { g.say("define via n%d", g.pick()) }

// overlap sends several calls at once, which may try to remove every node.
func (g *generator) overlap() {
	nodes := g.some(4)
	for _, node := range nodes {
		g.say("go %s n%d via n%d", []string{"remove", "remove", "remove", "drain", "undrain"}[g.IntN(5)], node, g.pick())
	}
	g.say("go define via n%d", g.pick())
}

func (g *generator) kill() { g.say("kill %s", nodeNames(g.some(2), " ")) }
func (g *generator) stop() { g.say("stop %s", nodeNames(g.some(2), " ")) }
func (g *generator) cut()  { g.say("cut %s", nodeNames(g.some(3), " ")) }

func (g *generator) startAll() {
	g.say("heal")
	g.say("start %s", nodeNames(upTo(g.used), " "))
}

// outage kills all nodes, and starts all or most of them in random order.
func (g *generator) outage() {
	g.say("go define via n%d", g.pick())
	g.say("kill %s", nodeNames(upTo(g.used), " "))
	order := g.Perm(g.used)
	if g.oneIn(2) {
		order = order[:g.used/2+1]
	}
	for _, i := range order {
		g.say("start n%d", i+1)
		g.say("wait %dms", g.IntN(300))
	}
	g.say("quorum")
}

func (g *generator) snapshot(node int) {
	g.say("copy n%d", node)
	g.copied = append(g.copied, node)
}

// prepareForLoss gives the cluster three settled nodes, or returns false.
func (g *generator) prepareForLoss() bool {
	if g.reckless {
		return true
	}
	g.grow(max(3-len(g.staying), 0))
	g.say("settle")
	return len(g.staying) >= 3
}

// empty replaces a disk. Sometimes other nodes fail before the node is back.
func (g *generator) empty() {
	if !g.prepareForLoss() {
		return
	}
	node := g.pick()
	if g.bareFirst && g.oneIn(2) {
		node = 1
	}
	g.say("empty n%d", node)
	if g.oneIn(3) {
		[]func(){g.kill, g.cut, g.outage}[g.IntN(3)]()
	}
	g.say("start n%d", node)
}

// restore brings back an old copy of a disk. Sometimes the others restart too, before it or after it.
func (g *generator) restore() {
	if len(g.copied) == 0 {
		g.snapshot(g.pick())
	}
	if !g.prepareForLoss() {
		return
	}
	node := g.copied[g.IntN(len(g.copied))]
	g.say("wait 8s") // a later generation
	g.say("restore n%d", node)
	if g.oneIn(3) {
		g.say("kill %s", nodeNames(g.staying, " "))
		g.say("start %s", nodeNames(g.some(nodesMax), " "))
	}
	g.say("start n%d", node)
}
