package catalog

import (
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

func (w *kafkaWorld) member(id string) *KafkaMember {
	m, _ := w.state.KafkaMember(appMember(id))
	return m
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

	w.member("a").Generation = math.MaxInt32
	w.refused(alone(w.reconcile(uniform("a"), math.MaxInt32, nil)), ErrGroupMissing)

	w.leave("a")
	w.ok(&JoinLedGroup{Join: *kafkaJoin("worker", ""), Type: "connect", Protocols: []LedProtocol{{Name: "default"}}})
	w.refused(alone(w.reconcile(uniform("a", "x"), 0, nil)), ErrGroupDiffers)
}
