//go:build linux

package faults

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/integration/harness"
)

// NoEffect replaces the kind of a fault that left no evidence, so that nobody counts it.
const NoEffect = "no-effect"

// A cause starts a fault. Its repair ends the fault and reports whether it took effect. A cause
// that has nothing to hold does all its work at once.
type (
	cause  func(*fault) repair
	repair func() (tookEffect bool)
)

// traits say what a kind needs, and how it combines with others.
type traits int

const (
	peers    traits = 1 << iota // needs more than one node
	root                        // needs loop devices or network namespaces
	clock                       // needs a build whose clock can be set
	old                         // needs a second build
	links                       // changes the network; a round has at most one such fault
	first                       // a second fault may follow while it lasts
	paired                      // a second fault always follows
	second                      // may be that second fault
	once                        // is never chosen at random
	destroys                    // loses data on a disk, so the streams need three replicas
	removes                     // removes a node
	operated                    // needs the operator

	cut = peers | links | first
)

type kind struct {
	name   string
	traits traits
	cause  cause
}

func (k kind) has(t traits) bool { return k.traits&t != 0 }

var kinds = []kind{
	{"kill-leader", second, kill(leader)},
	{"kill-meta-leader", peers | second, kill(metaLeader)},
	{"kill-minority", peers, kill(minority)},
	{"kill-all", peers, kill(everyone)},
	{"mass-restart", 0, massRestart},
	{"pause-leader", second, pause(leader)},
	{"pause-meta-leader", peers | second, pause(metaLeader)},
	{"blocked-log", paired, blockLogs},
	{"clock-step", clock | first, stepClock},

	{"cut-leader", cut | second, isolate(leader, inbound|outbound)},
	{"cut-meta-leader", cut | second, isolate(metaLeader, inbound|outbound)},
	{"cut-minority", cut, isolate(minority, inbound|outbound)},
	{"mute-leader", cut, isolate(leader, outbound)},
	{"deaf-leader", cut, isolate(leader, inbound)},
	{"mute-meta-leader", cut, isolate(metaLeader, outbound)},
	{"deaf-meta-leader", cut, isolate(metaLeader, inbound)},
	{"cut-link", cut, separate(bothLeaders)},
	{"cut-all", cut, separate(everyone)},
	{"flicker", peers | links | second, flicker},
	{"long-cut", peers | links | once, cutLeaderFor(longCutLasts)},
	{"held-cut", cut, cutLeaderFor(heldCutLasts)},
	{"unplug", cut | root, unplug},
	{"packet-loss", cut | root, shape(everyone, harness.Behaviour{Loss: 0.05})},
	{"packet-delay", cut | root, shape(everyone, harness.Behaviour{Delay: 100 * time.Millisecond})},
	{"packet-disorder", cut | root, shape(everyone, harness.Behaviour{Duplicate: 0.1, Reorder: 0.1})},
	{"slow-link", cut | root, shape(follower, harness.Behaviour{BytesPerSecond: 50_000})},

	{"power-loss", root | second, losePower(leader)},
	{"power-loss-all", root, losePower(everyone)},
	{"full-disk-leader", root | first, fillDisk(leader)},
	{"full-disk-follower", root | peers | first, fillDisk(follower)},
	{"lasting-full-disk-leader", root | peers, lasting(fillDisk(leader))},
	{"lasting-full-disk-meta-leader", root | peers, lasting(fillDisk(leaderOfBoth))},
	{"hung-disk-leader", root | peers, lasting(hangDisk(leader))},
	{"hung-disk-meta-leader", root | peers, lasting(hangDisk(leaderOfBoth))},
	{"hung-disk-all", root | once, hangAllDisks},
	{"slow-disk", root | second, slowDisk},
	{"slow-syncs", root | peers, slowSyncs},
	{"failing-disk", root | peers, failDisk},
	{"lying-disk", peers | destroys, lyingDisk},
	{"empty-disk", peers | destroys, emptyDisk},
	{"damaged-end", peers, damageEnd},
	{"bit-flip", peers, flipBits},

	{"transfer", peers, transfer},
	{"drain", peers | first, drain},
	{"replace-replica", peers | paired, replaceReplica},
	{"join-node", peers | paired | removes, joinNode},
	{"remove-node", peers | paired | removes, removeNode},
	{"change-nodes", peers | paired | removes | operated | once, changeNodes},
	{"rotate-keys", peers, rotateKeys},
	{"rolling-restart", 0, rollingRestart},
	{"rolling-upgrade", old | once, rollingRestart},
}

// Smoke lists the rounds of the run without TIME.
var Smoke = []string{
	"kill-leader", "power-loss-all", "cut-meta-leader", "mute-leader", "damaged-end",
	"hung-disk-leader", "lasting-full-disk-meta-leader", "hung-disk-meta-leader",
	"full-disk-follower", "lying-disk", "remove-node+pause-leader", "rolling-restart", "slow-syncs", "blocked-log+kill-leader",
}

// OperatorSmoke lists the further rounds of that run if it has the operator.
var OperatorSmoke = []string{"held-cut", "change-nodes+kill-leader"}

// parseRound reads "kind" or "kind+kind".
func parseRound(text string) (round []kind, err error) {
	var names []string
	for _, k := range kinds {
		names = append(names, k.name)
	}
	for _, name := range strings.SplitN(text, "+", 2) {
		at := slices.Index(names, name)
		if at < 0 {
			return nil, fmt.Errorf("there is no fault %q; the faults are %s", name, strings.Join(names, ", "))
		}
		round = append(round, kinds[at])
	}
	if len(round) == 2 && !round[0].admits(round[1]) {
		return nil, fmt.Errorf("%s can't happen during %s", round[1].name, round[0].name)
	}
	return round, nil
}

// admits reports whether another fault may start while this one lasts.
func (k kind) admits(other kind) bool {
	if k.has(operated) && other.has(first) {
		return other.name != "drain" // the operator drains nodes itself
	}
	return k.has(first|paired) && other.has(second) && !(k.has(links) && other.has(links))
}
