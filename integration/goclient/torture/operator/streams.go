package operator

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/history"
)

// sturdy is the number of replicas with which a stream survives the loss of a disk.
const sturdy = 3

// stream is the operator's work on one stream.
type stream struct {
	*shell
	name      string
	random    *rand.Rand
	mayDelete *atomic.Bool
	// policies holds the kinds of policies that the stream probably has.
	policies map[string]bool

	// deletion is set from a delete until the stream is certainly back. lateDelete means that a
	// delete got no answer, and may still take effect after an undelete.
	deletion   *history.Pause
	lateDelete bool

	at   node         // the node that the current action asks
	seen admin.Stream // its last answer; zero if the stream is missing
}

// actions are drawn with equal chances.
var actions = []func(*stream){
	(*stream).changeLimit, (*stream).changeLimit, (*stream).changePolicy, (*stream).changePolicy,
	(*stream).trim, (*stream).delete,
	(*stream).addReplica, (*stream).removeReplica, (*stream).removeReplica, (*stream).moveReplica,
	(*stream).countReplicas, (*stream).moveLeader,
}

// act carries out one random action through a random node, which may be a sick one.
func (s *stream) act() {
	s.at = s.nodes.any(s.random)
	err := s.look()
	switch missing := errors.Is(err, errMissing); {
	case missing && s.random.IntN(4) == 0:
		s.changePolicy() // the undelete must notice a lower limit
	case missing:
		s.undelete()
	case err == nil && len(s.seen.Replicas) < sturdy && s.random.IntN(3) == 0:
		s.want(sturdy) // removals would otherwise leave it with one replica most of the time
	case err == nil:
		pick(s.random, actions...)(s)
	}
}

func (s *stream) look() error {
	s.seen = admin.Stream{}
	return s.at.get(streamPath(s.name), &s.seen)
}

func (s *stream) command(words ...string) *command { return s.begin(s.at, s.name, words...) }

// The aspects are the parts of a stream's description that commands change.
func existence(s *admin.Stream) any { return s.Name }
func start(s *admin.Stream) any     { return s.FirstOffset }
func limits(s *admin.Stream) any    { return []any{s.Arguments, s.Sources} }
func placement(s *admin.Stream) any { return []any{s.Replicas, s.WantedReplicas} }
func leader(s *admin.Stream) any    { return s.Leader }

// change runs a command, and looks whether it has changed an aspect of the stream.
func (s *stream) change(c *command, aspect func(*admin.Stream) any, flags ...string) bool {
	before := fmt.Sprint(aspect(&s.seen))
	if !c.run(flags...) {
		return false
	}
	err := s.look()
	answered := err == nil || errors.Is(err, errMissing) && c.Name == "stream delete"
	c.Changed = answered && fmt.Sprint(aspect(&s.seen)) != before
	return true
}

// do runs and records a command that has no dry run.
func (s *stream) do(aspect func(*admin.Stream) any, words ...string) bool {
	c := s.command(words...)
	defer c.record()
	return s.change(c, aspect)
}

// drawLimit returns a limit that deletes messages within seconds.
func (s *stream) drawLimit() (name, value string) {
	if s.random.IntN(3) == 0 {
		return "max-bytes", pick(s.random, "150kB", "300kB", "600kB")
	}
	return "max-age", pick(s.random, "2s", "3s", "8s", "20s")
}

func (s *stream) changeLimit() {
	name, value := s.drawLimit()
	s.setLimits(name + "=" + pick(s.random, value, value, "none", "default"))
}

func (s *stream) setLimits(settings ...string) bool {
	words := []string{"stream", "retention", s.name}
	for _, setting := range settings {
		words = append(words, "--set", setting)
	}
	c := s.command(words...)
	defer c.record()
	var plan admin.Retention
	if !c.dryRun(&plan) || plan.Unknown != "" || !plan.Leads {
		return false
	}
	named := plan.Deletes.Messages
	if plan.DeletesLater != nil {
		named += plan.DeletesLater.Messages
	}
	c.Preview = &history.Preview{Keeps: plan.FirstOffset + named, Limits: limitsOf(plan.MaxBytes, plan.MaxAgeMS)}
	return s.change(c, limits, "--yes")
}

func limitsOf(bytes, ageMS int64) *history.Limits {
	return &history.Limits{BytesMax: uint64(bytes), AgeMax: time.Duration(ageMS) * time.Millisecond}
}

// policyKinds are the flags of a policy and of an operator policy. Both have the stream's name.
var policyKinds = []string{"--operator=false", "--operator"}

func (s *stream) changePolicy() {
	kind := pick(s.random, policyKinds...)
	if s.policies[kind] && s.random.IntN(3) > 0 {
		s.policy("delete", s.name, kind)
		s.policies[kind] = false
		return
	}
	name, value := s.drawLimit()
	s.policies[kind] = true
	s.policy("set", s.name, "^"+s.name+"$", "--"+name, value, kind)
}

func (s *stream) deletePolicies() {
	for _, kind := range policyKinds {
		s.policy("delete", s.name, kind)
	}
}

func (s *stream) policy(words ...string) {
	c := s.command(append([]string{"policy"}, words...)...)
	defer c.record()
	var plan admin.PolicyEffect
	if !c.dryRun(&plan) {
		return
	}
	for _, effect := range plan.Streams { // at most this stream
		// The dry run only counts messages. A later first offset gives it the benefit of the doubt.
		if effect.Unknown != "" || s.look() != nil || !s.seen.Leads {
			return
		}
		named := effect.Deletes.Messages + effect.DeletesLater.Messages
		c.Preview = &history.Preview{Keeps: s.seen.FirstOffset + named, Limits: limitsOf(effect.After.MaxBytes, effect.After.MaxAgeMS)}
	}
	s.change(c, limits, "--yes")
}

// trim names an offset or a time. With --yes the command would also take the units that end after
// its dry run, so the operator then names the offset that it has seen, as the prompt does.
func (s *stream) trim() {
	before := strconv.FormatUint(s.seen.FirstOffset+s.random.Uint64N(s.seen.Messages+1), 10)
	if s.random.IntN(2) == 0 {
		before = fmt.Sprint("@", time.Now().UnixMilli()-s.random.Int64N(5000))
	}
	c := s.command("stream", "trim", s.name, "--before", before)
	defer c.record()
	var plan admin.Trimmed
	if c.dryRun(&plan) {
		c.Preview = &history.Preview{Keeps: plan.FirstOffset}
		s.change(c, start, "--before", strconv.FormatUint(plan.FirstOffset, 10), "--yes")
	}
}

// delete deletes a stream that is sure to come back. A deleted stream loses its copy on a full
// disk or a removed node, and nothing replaces that copy.
func (s *stream) delete() {
	if voters, err := s.at.voters(s.name); err != nil || min(voters, s.seen.WantedReplicas) < sturdy || !s.mayDelete.Load() {
		return
	}
	c := s.command("stream", "delete", s.name)
	defer c.record()
	if !c.dryRun(nil) {
		return
	}
	s.change(c, existence, "--yes")
	if c.Result != history.Fail && s.deletion == nil {
		s.deletion = &history.Pause{Stream: s.name, Deleted: true, Start: c.Start}
	}
	s.lateDelete = s.lateDelete || c.Result == history.Unknown
}

// undelete never accepts a shorter retention, because that refusal does not say what would go.
func (s *stream) undelete() {
	if !s.tryUndelete() && !s.tryUndelete("--lift-max-age") {
		s.deletePolicies()
	}
}

func (s *stream) tryUndelete(flags ...string) bool {
	c := s.command(append([]string{"stream", "undelete", s.name}, flags...)...)
	defer c.record()
	if !c.dryRun(nil) || !s.change(c, existence) {
		return false
	}
	if !s.lateDelete {
		s.endDeletion()
	}
	return true
}

func (s *stream) endDeletion() {
	if s.deletion != nil {
		s.deletion.End = s.recorder.Now()
		s.recorder.Record(history.Event{Pause: s.deletion})
	}
	s.deletion = nil
	s.lateDelete = false
}

// freeNode returns a node without a replica, or else one that the command must refuse.
func (s *stream) freeNode() string {
	free := slices.DeleteFunc(slices.Clone(*s.nodes.Load()), func(n node) bool { return slices.Contains(s.seen.Replicas, n.name) })
	if len(free) == 0 {
		return s.holder()
	}
	return pick(s.random, free...).name
}

func (s *stream) holder() string { return pick(s.random, s.seen.Replicas...) }

// givesUp decides whether the operator takes back at once what it has just begun.
func (s *stream) givesUp() bool { return s.random.IntN(3) == 0 }

func (s *stream) addReplica() {
	to := s.freeNode()
	if s.do(placement, "replica", "add", s.name, to) && s.givesUp() {
		s.removeReplicaOn(to)
	}
}

func (s *stream) moveReplica() {
	to := s.freeNode()
	if s.do(placement, "replica", "move", s.name, s.holder(), to) && s.givesUp() {
		s.removeReplicaOn(to)
	}
}

func (s *stream) removeReplica() {
	from := s.holder()
	if s.removeReplicaOn(from) && s.givesUp() {
		s.do(placement, "replica", "add", s.name, from)
	}
}

func (s *stream) removeReplicaOn(node string) bool {
	return s.do(placement, "replica", "remove", s.name, node, "--yes")
}

func (s *stream) countReplicas() {
	before := s.seen.WantedReplicas
	if s.want(pick(s.random, 1, 2, 3, 3, 3, 4, 5)) && s.givesUp() {
		s.want(before)
	}
}

func (s *stream) want(replicas int) bool {
	c := s.command("replica", "count", s.name, strconv.Itoa(replicas))
	defer c.record()
	return c.dryRun(nil) && s.change(c, placement, "--yes")
}

func (s *stream) moveLeader() { s.do(leader, "replica", "transfer", s.name, s.holder()) }
