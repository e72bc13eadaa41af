package whole

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// GenerateTables returns a script for a compact topic. Odd seeds have the default segment.ms, because frequent
// snapshots hide faults.
func GenerateTables(seed uint64) Script {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 5)), settings: "expect=3"}
	g.say("latency %d", seed)
	g.say("traffic 1 10s seed=%d", seed)
	g.say("kafka direct")
	if seed%4 < 2 {
		g.say("pack")
	}
	g.grow(3)
	g.say("settle")
	if seed%3 == 0 { // one node then has no replica
		g.grow(1)
		g.say("settle")
	}
	units := []string{"segment.ms=2000", fmt.Sprint("segment.bytes=", segmentBytes)}[seed%2]
	g.say("table %s min.cleanable.dirty.ratio=%s", units, oneOf(g.Rand, "0.1 0.3 0.5"))
	g.say("wait 10s")
	away := oneOf(g.Rand, "kill cut")
	if g.IntN(3) > 0 {
		away += " leader"
	}
	faults := []string{"table-away " + away, "table-damage", "table-hit " + oneOf(g.Rand, "kill cut stop")}
	for _, i := range g.Perm(len(faults)) {
		g.say("%s", faults[i])
		g.say("settle")
		g.say("table-check")
	}
	if seed%6 == 2 {
		g.say("table-salvage")
	}
	return Script(g.script.String())
}

func (w *world) topicStream(topic string) *catalog.Stream {
	s, exists := w.catalogView().Stream("/", partitionName(topic, 0))
	if !exists {
		w.fail("M5: the topic %s is missing", topic)
	}
	return s
}

func (w *world) tableLeader() (leader *machine) {
	w.demand("M5", func() string {
		leader, _ = w.streamLeader(partitionName(tableTopic, 0))
		return unless(leader != nil, "the compact topic has no leader")
	})
	return leader
}

func (w *world) holdersOf(s *catalog.Stream) []*machine {
	return w.where(func(m *machine) bool { return s.HasReplica(protocol.NodeID(m.name())) })
}

// replicaOn returns nil unless the replica runs.
func replicaOn(m *machine, s *catalog.Stream) *replication.Replica {
	if m.node() == nil {
		return nil
	}
	r, _ := m.node().AdminParts().Replicas.Running.Replica(s.Incarnation)
	return r
}

const (
	// purgeTimeout allows for the minute in which a leader waits for a follower, and for a few rounds.
	purgeTimeout = 3 * time.Minute
	refillLine   = "copies its compact topic again"
)

func (w *world) keepAway(fault string, leads bool) {
	s := w.topicStream(tableTopic)
	leader := w.tableLeader()
	others := w.holdersOf(s)
	i := slices.IndexFunc(others, func(m *machine) bool { return (m == leader) == leads })
	away := others[i]
	others = slices.Delete(others, i, i+1)
	w.perform(parseStep(fault + " " + away.name()))
	missed := chunk.Offset(len(w.table.writer.Written()))
	why := w.eventually(purgeTimeout, func() string {
		w.reportWorkload()
		keeps := func(m *machine) bool { return replicaOn(m, s).Stats().Log.Cleaned.Purge <= missed }
		return unless(!slices.ContainsFunc(others, keeps), "no tombstone expires while "+away.name()+" is away")
	})
	if why != "" {
		w.fail("T1: %s", why)
	}
	leader = w.tableLeader()
	w.perform(parseStep("heal"))
	w.perform(parseStep("start " + away.name()))
	refills := nthLineWith(refillLine, 1)
	w.pass(func() {
		w.log.await(consumeTimeout, func(line []byte) bool {
			found := refills(line)
			if found {
				w.events.add("refills", 1)
			}
			return found
		})
	})
	if rand.N(3) == 0 {
		return
	}
	// The replica has kept its vote, so the two that are left must go on.
	w.perform(parseStep("kill " + leader.name()))
	sent := uint64(len(w.table.writer.Written()))
	w.demand("T1", func() string {
		return unless(len(w.where(w.serves)) < 2 || w.table.acknowledged.Load() > sent, "the topic stops when its leader fails during a refill")
	})
	w.events.add("kills during a refill", 1)
}

// segmentFiles lists a replica's files, oldest first.
func (w *world) segmentFiles(m *machine, s *catalog.Stream) []string {
	files, err := filepath.Glob(filepath.Join(m.dir, "streams", "*-"+s.Incarnation.String(), "*.seg"))
	w.must(err)
	return files
}

func (w *world) damageTable() {
	s := w.topicStream(tableTopic)
	holders := w.holdersOf(s)
	m := holders[rand.N(len(holders))]
	r := replicaOn(m, s)
	w.demand("T1", func() string { return unless(r.Stats().Log.Cleaned.Horizon > 0, m.name()+" does not clean") })
	repaired := r.Stats().Log.Repaired
	w.demand("T1", func() string {
		files := w.segmentFiles(m, s)
		file := files[rand.N(max(len(files)/2, 1))]
		b, err := os.ReadFile(file)
		w.must(err)
		b[rand.N(len(b))] ^= 1
		w.must(os.WriteFile(file, b, 0o600))
		damage, err := r.Check(filepath.Base(file))
		return unless(damage != nil, fmt.Sprint("the damage is not found: ", err))
	})
	w.demand("T1", func() string {
		return unless(r.Stats().Log.Repaired > repaired, fmt.Sprint(m.name(), " does not repair ", r.Damage()))
	})
	w.events.add("repaired tables", 1)
}

// checkTable reads each replica's own chunks.
func (w *world) checkTable() {
	t := w.table
	t.paused.Store(true)
	defer t.paused.Store(false)
	s := w.topicStream(tableTopic)
	for _, m := range w.holdersOf(s) {
		w.demand("T1", func() string {
			written := t.writer.Written()
			r := replicaOn(m, s)
			if r == nil {
				return m.name() + " has no replica"
			}
			commit, next := r.Committed()
			if int(next) != len(written) {
				return fmt.Sprintf("%s has committed %d of %d records", m.name(), next, len(written))
			}
			got, err := messagesOf(r, commit)
			if err != nil {
				return fmt.Sprint(m.name(), " can't read its log: ", err)
			}
			if err := written.Check(got, 0, uint64(next)); err != nil {
				w.fail("%v, on %s", err, m.name())
			}
			w.events.add("removed records", len(written)-len(got))
			return ""
		})
	}
}

func messagesOf(r *replication.Replica, commit chunk.LSN) (messages []tables.Message, _ error) {
	b, _, err := r.ReadRange(1, commit, 1<<30)
	for err == nil && len(b) > 0 {
		var h chunk.Header
		if h, err = chunk.Decode(r.Incarnation(), b); err == nil && h.Type == chunk.User {
			content := chunk.ContentOf(&h, b[:h.HeadLength()], b[h.HeadLength():h.Length()])
			messages, err = tables.AppendChunk(messages, &content)
		}
		b = b[min(h.Length(), len(b)):]
	}
	return messages, err
}
