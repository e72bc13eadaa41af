package whole

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing/synctest"
	"time"
)

const awaitTimeout = 5 * time.Second

// do carries out one step of a script.
func (w *world) do(s step) {
	machines := w.named(s.nodes)
	switch s.verb {
	case "set":
		for _, m := range machines {
			w.configure(&m.settings, s.words)
		}
	case "latency":
		random := rand.New(rand.NewPCG(uint64(w.number(s.words[0])), 0))
		for i := range w.network.delay {
			w.network.delay[i].Store(int64(50+random.IntN(2000)) * int64(time.Microsecond))
		}
	case "traffic":
		w.startTraffic(s.words)
	case "wait":
		w.sleep(w.duration(s.words[0]))
	case "await":
		w.awaitLine(s.words[0], machines)
	case "copy":
		synctest.Wait()
		machines[0].snapshot = w.copyDir(machines[0].dir)
	case "quorum":
		w.checkQuorum()
		w.checkReadiness()
	case "settle":
		w.settle()
	case "expect":
		w.expect(s)
	case "idle":
		w.measureTraffic(w.duration(s.words[0]))
	default:
		w.disturb(s, machines)
		w.settled = 0
	}
}

// disturb carries out the steps after which the cluster must settle again.
func (w *world) disturb(s step, machines []*machine) {
	switch s.verb {
	case "start":
		for _, m := range machines {
			w.start(m)
		}
	case "stop":
		w.noteMemberships()
		for _, m := range machines {
			if m.runs() {
				m.process.signal()
			}
		}
	case "kill":
		w.kill(machines...)
	case "lose":
		w.kill(machines...)
		for _, m := range machines {
			m.lost = true
		}
	case "cut", "heal":
		w.network.setCut(s.nodes)
	case "close", "open":
		w.network.closed[s.nodes[0]].Store(s.verb == "close")
	case "lookups":
		w.network.setLookups(s.words[0])
	case "swap":
		w.kill(machines...)
		w.network.swap(s.nodes[0], s.nodes[1], false)
	case "succeed":
		w.succeed(machines[0], machines[1])
	case "strangers":
		w.startStrangers()
	case "namesake":
		w.startNamesake()
	case "rehost":
		w.rehost(machines[0], s.nodes[1])
	case "unwiped":
		w.bootFormerHost(machines[0], s.words[0] == "all")
	case "roll":
		w.restartInTurn()
	case "invite":
		w.invite(machines[0], w.machine(s.via))
	case "empty":
		w.replaceDisk(machines[0], "")
	case "restore":
		w.replaceDisk(machines[0], machines[0].snapshot)
	case "recover":
		w.recoverAlone(machines[0])
	case "remove", "drain", "undrain", "define":
		w.operate(s)
	default:
		w.fail("the script has an unknown step: %s", s.line)
	}
}

func (w *world) configure(to *settings, pairs []string) {
	for _, pair := range pairs {
		switch key, value, _ := strings.Cut(pair, "="); key {
		case "join":
			to.join = parseStep("join " + strings.ReplaceAll(value, ",", " ")).nodes
		case "expect":
			to.expect = w.number(value)
		case "advertise":
			to.advertise = spelling(value)
		case "join-by":
			to.joinBy = spelling(value)
		case "rack":
			to.rack = value
		case "replace-after":
			to.replaceAfter = w.duration(value)
		default:
			w.fail("the script has an unknown setting: %s", pair)
		}
	}
}

func (w *world) awaitLine(what string, machines []*machine) {
	matches := nthLineWith(what, 1)
	if count, err := strconv.Atoi(what); err == nil {
		matches = nthLineWith(".cluster:", count)
	} else if len(machines) > 0 {
		matches = nthLineWith(" ready: node=", len(machines))
	}
	w.pass(func() { w.log.await(awaitTimeout, matches) })
}

// measureTraffic records the bytes that the nodes send, without the headers of TCP and IP.
func (w *world) measureTraffic(d time.Duration) {
	running := w.where((*machine).runs)
	for _, m := range running {
		w.network.sent[m.number].Store(0)
	}
	w.sleep(d)
	var sum, most float64
	for _, m := range running {
		rate := float64(w.network.sent[m.number].Load()) / d.Seconds() / 1000
		sum += rate
		most = max(most, rate)
	}
	w.result.Figures = append(w.result.Figures,
		fmt.Sprintf("an idle node of %d sends %.1f kB/s on average, and the busiest %.1f kB/s", len(running), sum/float64(len(running)), most))
}

func (w *world) number(word string) int {
	n, err := strconv.Atoi(word)
	w.must(err)
	return n
}

func (w *world) duration(word string) time.Duration {
	d, err := time.ParseDuration(word)
	w.must(err)
	return d
}
