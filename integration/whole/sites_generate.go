package whole

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// siteMoves is the number of moves in a random script.
const siteMoves = 5

// GenerateSites draws a script for two sites.
func GenerateSites(seed uint64) Script {
	g := &sitesGenerator{Rand: rand.New(rand.NewPCG(seed, 2)), kafka: seed%2 == 1, growth: int(seed / 2 % 4)}
	parts := unless(!g.kafka, " kafka")
	if g.kafka && seed%3 != 0 {
		parts += " pack"
	}
	procedures := "switch switch switch failover failover drill detach rotate part rebuild"
	limit := "limit=140000"
	distance := g.pick("0s 0s 100ms")
	switch kind := g.IntN(12); {
	case kind == 0 && seed%4 == 0, seed%100 == 99: // six nodes cost several times as much
		g.add("sites 3" + parts)
		distance = "0s" // it would slow the standby's own quorums
	case kind >= 1 && kind <= 3:
		g.add("sites 1 bucket" + parts)
		limit = "limit=0" // a limit may take a whole part of the bucket
		procedures += " takeover takeover takeover"
	default:
		g.add("sites 1" + parts)
	}
	for _, user := range []string{"ann", "bob"} {
		g.add("change primary user add", user, "--no-password --tags administrator")
		g.add("change primary permission set", user, g.pick("/ shop"), "--read .*")
	}
	if g.IntN(2) == 0 {
		g.add("change standby user add ann --no-password --tags administrator")
	}
	g.add("create /:s0")
	g.add("distance", distance)
	g.traffic(limit)
	g.add("follow")
	if seed%3 == 0 {
		g.add("publish /:orders\ntrim /:orders")
	}
	streams := 1
	recovery := g.IntN(siteMoves)
	for move := range siteMoves {
		if move == recovery {
			g.recovery()
			continue
		}
		switch n := g.IntN(20); {
		case n < 7:
			g.add("change primary", g.change("max-queues"))
		case n < 10:
			g.add("change standby", g.change("max-connections"))
		case n < 11:
			g.add(fmt.Sprint("create /:s", streams))
			streams++
		case n < 12:
			g.add(fmt.Sprint("delete /:s", g.IntN(streams)))
		case n < 14:
			g.add("publish", g.pick("/:orders shop:carts /:s0 /:s1"))
		case n < 15:
			g.add("restart", g.pick("primary standby"))
		default:
			g.add(g.pick(procedures))
		}
	}
	if strings.Contains(procedures, "takeover") && seed%9 == 0 { // the draws alone give CI's seeds none
		g.add("takeover")
	}
	if g.IntN(6) == 0 {
		g.loseEarlierResults()
	}
	if seed%4 < 2 {
		return Script(strings.Replace(g.script.String(), "\nswitch\n", "\nswitch restart\n", 1))
	}
	return Script(g.script.String())
}

type sitesGenerator struct {
	*rand.Rand
	script strings.Builder
	aged   bool // the relay has done more work than a recovery may repeat
	kafka  bool // the application includes Kafka's clients
	growth int  // how many partitions their topic gains
}

func (g *sitesGenerator) add(words ...string) { g.script.WriteString(strings.Join(words, " ") + "\n") }

func (g *sitesGenerator) pick(words string) string { return oneOf(g.Rand, words) }

func (g *sitesGenerator) sometimes(oneIn int, steps ...string) {
	if g.IntN(oneIn) == 0 {
		g.add(strings.Join(steps, "\n"))
	}
}

func (g *sitesGenerator) traffic(limit string) {
	parts := "offsets relay=" + g.pick("equal equal other quiet quiet")
	if g.IntN(4) == 0 {
		parts += " group"
	}
	g.add(fmt.Sprint("traffic 1 1s seed=", g.Uint32()), "restarts="+g.pick("10s 20s 60s"), limit, parts)
	if g.aged = strings.Contains(parts, "quiet") && g.IntN(2) == 0; g.aged {
		g.add("wait 90s") // it costs less before the feed
	}
}

// recovery changes the application, and then takes it through a switch or a disaster. After a pause, that loses nothing.
func (g *sitesGenerator) recovery() {
	if g.aged {
		g.add("pause\nfailover")
		return
	}
	switch g.IntN(8) {
	case 0, 1:
		g.add("grow in\ngrow out\nprefix")
	case 2:
		g.add("prefix")
	case 3, 4:
		g.add("grow", g.pick("in out"))
	case 5:
		g.add("bind")
	}
	if g.kafka && g.growth > 0 {
		g.add(fmt.Sprint("grow ", kafkaTopic, " ", g.growth))
	}
	switch g.IntN(7) {
	case 0:
		g.add("switch")
	case 1:
		g.add("failover")
	case 2, 3:
		g.add("pause\nfailover")
	case 4:
		g.add("pause\nbackup")
		g.restore()
	default:
		g.add("backup\nwait 3s")
		g.sometimes(4, "prefix", "wait 2s")
		g.restore()
	}
	g.sometimes(8, "rewind")
	g.sometimes(8, "skip")
}

// loseEarlierResults takes the whole output back to before one or two changes of the prefix. So the loss can span
// several partitions and publisher names.
func (g *sitesGenerator) loseEarlierResults() {
	g.add("backup")
	for range 1 + g.IntN(2) {
		g.add("wait 3s\nprefix")
	}
	g.add("wait 2s\nrestore", outputName)
}

func (g *sitesGenerator) restore() {
	lastOutput := partitionName(outputName, firstPartitions-1+strings.Count(g.script.String(), "grow out"))
	g.add("restore", []string{lastOutput, lastOutput, "out", "in", "s0 in out " + relayGroup + "-inputs"}[g.IntN(5)]+unless(!g.kafka, " "+kafkaTopic))
}

// change returns a command that leaves the logins of the test intact.
func (g *sitesGenerator) change(quota string) string {
	user := g.pick("ann ann bob")
	anyUser := g.pick("ann bob ops")
	vhost := g.pick("/ shop")
	age := g.pick("1d 7d 30d")
	commands := []string{
		"user add " + user + " --no-password",
		"user delete --yes " + user,
		"user passwd " + user,
		"user tags " + anyUser + " administrator " + g.pick("monitoring management"),
		"permission set " + anyUser + " " + vhost + " --read " + g.pick(".* ^orders$ failback"),
		"permission clear " + anyUser + " " + vhost,
		"policy set --yes narrow ^(orders|carts)$ --priority 1 --max-age " + age + " --vhost " + vhost,
		"policy set --yes wide .* --max-age " + age + " --vhost " + vhost,
		"policy delete --yes " + g.pick("narrow wide") + " --vhost " + vhost,
		"vhost limit set " + vhost + " --" + quota + "=" + g.pick("3 4 50") + unless(quota == "max-queues", "00"), // the checks keep many connections open
		"stream retention orders --yes --set max-age=" + age,
	}
	return commands[g.IntN(len(commands))]
}
