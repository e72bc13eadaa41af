package catalog

import (
	"fmt"
	"math"
	"testing"
)

func uniform(id string, topics ...string) KafkaConsumer {
	return kafkaJoin(id, "uniform", topics...).Consumer
}

// reconcile returns the command for a heartbeat. A client's id is its member's, unless the consumer has a nonce.
func (w *kafkaWorld) reconcile(c KafkaConsumer, epoch int32, owned KafkaPartitions) *ReconcileKafkaMember {
	if c.Nonce == "" {
		c.Nonce = c.ID
	}
	command := &ReconcileKafkaMember{Join: JoinKafkaGroup{VHost: "/", Group: "app", Consumer: c, New: epoch == 0, Owned: owned}, AckedEpoch: epoch, Takes: true}
	if m, known := w.state.KafkaMemberByNonce("/", "app", c.Nonce); known && epoch != 0 {
		command.Epoch = m.Generation
	}
	return command
}

func alone(c *ReconcileKafkaMember) Body { return KafkaMemberChange{Reconcile: c}.Alone("/", "app") }

// heartbeat proposes only a command that changes something, and returns the answer.
func (w *kafkaWorld) heartbeat(c KafkaConsumer, epoch int32, owned KafkaPartitions) (int32, KafkaPartitions) {
	w.t.Helper()
	command := w.reconcile(c, epoch, owned)
	nonce := command.Join.Consumer.Nonce
	if m, _ := w.state.KafkaMemberByNonce("/", "app", nonce); epoch == 0 || command.WouldChange(m) {
		w.ok(alone(command))
	}
	m, _ := w.state.KafkaMemberByNonce("/", "app", nonce)
	return m.Generation, m.Assigned(c.Topics)
}

// beat sends a heartbeat at the member's present epoch, or joins.
func (w *kafkaWorld) beat(c KafkaConsumer, owned KafkaPartitions) string {
	w.t.Helper()
	var epoch int32
	if m, known := w.state.KafkaMember(appMember(c.ID)); known {
		epoch = m.Generation
	}
	_, assigned := w.heartbeat(c, epoch, owned)
	checkState(w.t, w.state)
	return fmt.Sprint(assigned)
}

func (w *kafkaWorld) member(id string) *KafkaMember {
	m, _ := w.state.KafkaMember(appMember(id))
	return m
}

// This is the example at the top of kafka_reconcile.go.
func TestReconcile_movesAPartitionOnceItsClientHasGivenItUp(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(w.createTopic("x", 2))
	a, b := uniform("a", "x"), uniform("b", "x")
	w.want("a joins", w.beat(a, nil), "map[x:[0 1]]")
	quiet := w.state
	w.want("a has not taken them yet", w.beat(a, nil), "map[x:[0 1]]")
	w.want("that needs no command", w.state, quiet)

	w.want("b joins", w.beat(b, nil), "map[]")
	w.want("b may wait", w.state.KafkaJoinMayWait(appMember("b")), true)
	quiet = w.state
	w.want("a still reads both", w.beat(a, KafkaPartitions{"x": {0, 1}}), "map[x:[0]]")
	w.want("b meanwhile", w.beat(b, nil), "map[]")
	w.want("those need no command", w.state, quiet)

	w.want("a has given one up", w.beat(a, KafkaPartitions{"x": {0}}), "map[x:[0]]")
	w.want("b lists it already", w.beat(b, KafkaPartitions{"x": {1}}), "map[]")
	w.want("b takes it", w.beat(b, nil), "map[x:[1]]")
}

func TestReconcile_keepsADroppedTopicUntilItIsGivenUp(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(w.createTopic("x", 1))
	w.ok(w.createTopic("y", 1))
	w.beat(uniform("a", "x"), nil)
	w.beat(uniform("b", "x"), nil)
	w.want("a changes its topic", w.beat(uniform("a", "y"), KafkaPartitions{"x": {0}}), "map[]")
	w.want("b meanwhile", w.beat(uniform("b", "x"), nil), "map[]")
	w.want("a has given it up", w.beat(uniform("a", "y"), nil), "map[y:[0]]")
	w.want("a's topics", fmt.Sprint(w.member("a").Topics), "[y]")
	w.want("b afterwards", w.beat(uniform("b", "x"), nil), "map[x:[0]]")
}

func TestReconcile_removesAMemberThatStillListsARecreatedPartition(t *testing.T) {
	for _, owned := range []KafkaPartitions{{"x": {0}}, nil} {
		w := newKafkaWorld(t)
		w.ok(w.createTopic("x", 1))
		w.beat(uniform("a", "x"), nil)
		w.ok(&DeleteSuperStream{VHost: "/", Name: "x"})
		w.want("the assignment", w.beat(uniform("a", "x"), owned), "map[]")
		w.ok(w.createTopic("x", 1))
		w.want(fmt.Sprint("it stays with the list ", owned), w.has("a"), owned == nil)
	}
}

func TestReconcile_givesEachMembershipNewEpochs(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(w.createTopic("x", 1))
	var last int32
	for _, leaves := range []bool{false, true, false} {
		first, _ := w.heartbeat(uniform("a"), 0, nil)
		if m := w.member("a"); first <= last || m.HasHadEpoch(last) {
			t.Fatalf("the epoch %d follows %d", first, last)
		}
		last, _ = w.heartbeat(uniform("a", "x"), first, nil)
		w.want("the first epoch stays valid", w.member("a").HasHadEpoch(first), true)
		w.want("the next one is not yet", w.member("a").HasHadEpoch(last+1), false)
		if leaves {
			w.leave("a")
		}
	}
	// A repeated join may have drawn another ID.
	again := uniform("other", "x")
	again.Nonce = "a"
	w.heartbeat(again, 0, nil)
	w.want("there is a second member", w.has("other"), false)

	w.member("a").Generation = math.MaxInt32
	w.refused(alone(w.reconcile(uniform("a"), math.MaxInt32, nil)), ErrGroupMissing)
}

func TestReconcile_keepsAPausedMembersPartitions(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(w.createTopic("x", 2))
	w.settle(kafkaJoin("pod", "sticky", "x"), kafkaJoin("b", "sticky", "x"))
	pause := func(id string) Body {
		return KafkaMemberChange{Pause: &KafkaGeneration{ID: id, Generation: w.member(id).Generation}}.Alone("/", "app")
	}
	w.refused(pause("b"), ErrBadArgument)
	start := func(nonce string) Body {
		c := uniform("pod", "x")
		c.Nonce = nonce
		return alone(w.reconcile(c, 0, nil))
	}
	w.ok(start("first")) // it replaces the classic member
	w.want("it holds", fmt.Sprint(w.member("pod").Held), "map[x:[0]]")
	w.refused(start("second"), ErrMemberReplaced)

	w.ok(pause("pod"))
	checkState(t, w.state)
	_, known := w.state.KafkaMemberByNonce("/", "app", "first")
	w.want("the first process is known", known, false)
	w.want("the other member", w.settle(kafkaJoin("b", "sticky", "x")), "[x:[1]]")
	w.ok(start("second"))
	w.want("the second process holds", fmt.Sprint(w.member("pod").Held), "map[x:[0]]")
}

func TestReconcile_refuses(t *testing.T) {
	w := newKafkaWorld(t)
	w.ok(w.createTopic("x", 2))
	epoch, _ := w.heartbeat(uniform("a", "x"), 0, nil)
	for _, row := range []struct {
		change func(*ReconcileKafkaMember)
		want   error
	}{
		{func(c *ReconcileKafkaMember) { c.Epoch-- }, ErrStaleVersion},
		{func(c *ReconcileKafkaMember) { c.Join.Consumer.ID = "b" }, ErrStaleVersion},
		{func(c *ReconcileKafkaMember) { c.Join.Consumer.Nonce = "b" }, ErrGroupMissing},
		{func(c *ReconcileKafkaMember) { c.Join.Consumer.Nonce = "" }, ErrBadArgument},
		{func(c *ReconcileKafkaMember) { c.Join.Group = "other" }, ErrBadArgument},
		{func(c *ReconcileKafkaMember) { c.Join.Owned = KafkaPartitions{"x": {1, 0}} }, ErrBadArgument},
		{func(c *ReconcileKafkaMember) { c.Join.Consumer.Topics = []string{"x", "y"}; c.Join.UserMax = new(2) }, ErrLimit},
	} {
		command := w.reconcile(uniform("a", "x"), epoch, nil)
		row.change(command)
		w.refused(alone(command), row.want)
	}
	w.refused(KafkaMemberChange{}.Alone("/", "app"), ErrBadArgument)
	w.want("the epoch", w.member("a").Generation, epoch)

	w.leave("a")
	w.ok(&JoinLedGroup{Join: *kafkaJoin("worker", ""), Type: "connect", Protocols: []LedProtocol{{Name: "default"}}})
	w.refused(alone(w.reconcile(uniform("a", "x"), 0, nil)), ErrGroupDiffers)
}
