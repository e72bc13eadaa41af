//go:build linux

package faults

import (
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const (
	// longCutFrom is the shortest run that has time for a long cut.
	longCutFrom = 20 * time.Minute
	// nodeChangeEvery is the number of random rounds between two in which the operator removes a node.
	nodeChangeEvery = 4
)

// Plan describes a run.
type Plan struct {
	Seed  uint64
	Nodes int
	// Rounds all run once, and then repeat until Time is over. Without Rounds, the seed chooses.
	Rounds []string
	Time   time.Duration
	// Timeout bounds each wait for the cluster.
	Timeout time.Duration
	// Program is the binary under test. If Old is set, the nodes start with it and are upgraded.
	Program, Old string
	// Clock is set if Program comes from harness.BuildWithClock.
	Clock bool
	// Root is set if the run has private mount and network namespaces, and loop devices.
	Root bool
	// Operator is set if the random operator takes part.
	Operator bool
	// Latency is the one-way delay between healthy nodes.
	Latency time.Duration
}

// Validate reports a mistake in the plan.
func (p Plan) Validate() error {
	if p.Nodes != 1 && p.Nodes != 3 && p.Nodes != 5 {
		return fmt.Errorf("a run has 1, 3 or 5 nodes, not %d", p.Nodes)
	}
	if p.Operator && p.Nodes == 1 {
		return errors.New("the operator needs 3 or 5 nodes")
	}
	for _, text := range p.Rounds {
		if _, err := parseRound(text); err != nil {
			return err
		}
	}
	if len(p.Rounds) > 0 && len(p.named()) == 0 {
		return errors.New("none of these faults is possible: they need more nodes, root, OLD, OPERATOR or a build from this source")
	}
	return nil
}

// Wants reports whether the run would cause a kind of fault if it could.
func (p Plan) Wants(name string) bool {
	return len(p.Rounds) == 0 || slices.Contains(strings.Split(strings.Join(p.Rounds, "+"), "+"), name)
}

// Skipped names the wanted faults that this machine, build or number of nodes rules out.
func (p Plan) Skipped() (names []string) {
	for _, k := range kinds {
		if p.Wants(k.name) && p.rulesOut(k) && (len(p.Rounds) > 0 || !k.has(once)) {
			names = append(names, k.name)
		}
	}
	return names
}

func (p Plan) rulesOut(k kind) bool {
	return k.has(peers) && p.Nodes == 1 || k.has(root) && !p.Root || k.has(clock) && !p.Clock || k.has(old) && p.Old == "" ||
		k.has(operated) && !p.Operator
}

// named returns the possible ones of the plan's Rounds.
func (p Plan) named() [][]kind { return p.possible(p.Rounds...) }

func (p Plan) possible(texts ...string) (rounds [][]kind) {
	for _, text := range texts {
		round, _ := parseRound(text) // see Validate
		round = slices.DeleteFunc(round, p.rulesOut)
		if len(round) > 0 {
			rounds = append(rounds, round)
		}
	}
	return rounds
}

// required returns the rounds that start the run. Each must take effect.
func (p Plan) required() (rounds [][]kind) {
	if !slices.Contains(p.Rounds, "rolling-upgrade") {
		rounds = p.possible("rolling-upgrade")
	}
	if len(p.Rounds) == 0 && p.Time >= longCutFrom {
		rounds = append(rounds, p.possible("long-cut")...)
	}
	return append(rounds, p.named()...)
}

// further yields rounds without end. Their order depends on the plan alone.
func (p Plan) further() iter.Seq[[]kind] {
	return func(yield func([]kind) bool) {
		random := rand.New(rand.NewPCG(p.Seed, 0))
		for {
			rounds := p.named()
			if len(rounds) == 0 {
				rounds = p.shuffled(random)
			}
			for _, round := range rounds {
				if !yield(round) {
					return
				}
			}
		}
	}
}

// shuffled returns one round for each possible kind, so a long run misses none.
func (p Plan) shuffled(random *rand.Rand) (rounds [][]kind) {
	deck := slices.DeleteFunc(slices.Clone(kinds), func(k kind) bool { return k.has(once) || p.rulesOut(k) })
	var firsts []kind
	for n, i := range random.Perm(len(deck)) {
		if p.Operator && n%nodeChangeEvery == 1 {
			firsts = append(firsts, p.possible("change-nodes")[0]...)
		}
		firsts = append(firsts, deck[i])
	}
	for _, k := range firsts {
		round := []kind{k}
		seconds := slices.DeleteFunc(slices.Clone(deck), func(other kind) bool { return !k.admits(other) })
		if p.Nodes > 1 && len(seconds) > 0 && (k.has(paired) || random.IntN(2) == 0) {
			round = append(round, pick(random, seconds))
		}
		rounds = append(rounds, round)
	}
	return rounds
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }
