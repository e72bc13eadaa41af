package whole

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// siteMoves is the number of moves in a random script.
const siteMoves = 6

// GenerateSites draws a script for two sites.
func GenerateSites(seed uint64) Script {
	g := &sitesGenerator{Rand: rand.New(rand.NewPCG(seed, 2))}
	procedures := "switch switch switch failover failover drill detach rotate part rebuild"
	switch kind := g.IntN(12); {
	case kind == 0 && seed%4 == 0: // six nodes cost several times as much
		g.add("sites 3")
	case kind >= 1 && kind <= 3:
		g.add("sites 1 bucket")
		procedures += " takeover takeover takeover"
	default:
		g.add("sites 1")
	}
	for _, user := range []string{"ann", "bob"} {
		g.add("change primary user add", user, "--no-password --tags administrator")
		g.add("change primary permission set", user, g.pick("/ shop"), "--read .*")
	}
	if g.IntN(2) == 0 {
		g.add("change standby user add ann --no-password --tags administrator")
	}
	g.add("create /:s0")
	g.add("follow")
	streams := 1
	for range siteMoves {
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
	return Script(g.script.String())
}

type sitesGenerator struct {
	*rand.Rand
	script strings.Builder
}

func (g *sitesGenerator) add(words ...string) { g.script.WriteString(strings.Join(words, " ") + "\n") }

func (g *sitesGenerator) pick(words string) string {
	list := strings.Fields(words)
	return list[g.IntN(len(list))]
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
		"vhost limit set " + vhost + " --" + quota + "=" + g.pick("3 4 50"),
		"stream retention orders --yes --set max-age=" + age,
	}
	return commands[g.IntN(len(commands))]
}
