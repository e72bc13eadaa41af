package whole

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/segstore/segfile"
)

const salvagedTopic = "salvaged"

// interruptRound leaves a replica as if a round had rewritten only its first unit, and it had then lost all but so many
// units. cleaned has one file for each unit, and before the files as they were written.
func (w *world) interruptRound(cleaned, before []string, units int) {
	folder := filepath.Dir(cleaned[0])
	for _, file := range append(slices.Clone(cleaned[1:]), filepath.Join(folder, segfile.ManifestName)) {
		w.must(os.Remove(file))
	}
	firstLSN := func(file string) string { return strings.Split(filepath.Base(file), ".")[0] }
	for _, file := range before {
		if firstLSN(file) >= firstLSN(cleaned[1]) && firstLSN(file) < firstLSN(cleaned[units]) {
			b, err := os.ReadFile(file)
			w.must(cmp.Or(err, os.WriteFile(filepath.Join(folder, filepath.Base(file)), b, 0o600)))
		}
	}
}

// recoverTable lets every replica of a cleaned topic lose its newer segments, so that each ends before its horizon.
// Both commands must refuse to continue it until the operator accepts that, and then leave a gap.
func (w *world) recoverTable() {
	k := w.kafka
	c := k.open(kgo.DefaultProduceTopic(salvagedTopic), kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer c.Close()
	// The units are too large to be merged, and the lag delays the first round.
	w.createTopic(c, topicToCreate(salvagedTopic, 1, "cleanup.policy=compact", "segment.bytes=65536", "segment.ms=1000",
		"min.cleanable.dirty.ratio=0.01", "min.compaction.lag.ms=50000"))
	writer := &tables.Writer{Keys: 5000, ValueBytes: 1200}
	for range 7 {
		w.pass(func() { k.send(c, writer, 50) })
		w.sleep(6 * time.Second)
	}
	s := w.topicStream(salvagedTopic)
	holders := w.holdersOf(s)
	before := w.segmentFiles(&machine{dir: w.copyDir(holders[0].dir)}, s)
	w.sleep(30 * time.Second)
	for _, m := range holders {
		w.demand("T1", func() string {
			return unless(replicaOn(m, s).Stats().Log.Cleaned.Clean() >= 300, m.name()+" does not clean "+salvagedTopic)
		})
	}
	w.perform(parseStep("kill " + nodeNames(numbersOf(holders), " ")))
	for i, m := range holders {
		w.interruptRound(w.segmentFiles(m, s), before, 3-min(i, 1))
	}
	expect := func(line string, code int, text string) {
		w.demand("T1", func() string {
			got := w.runCommand(holders[0], line, nil)
			return unless(got.code == code && got.says(text), got.String())
		})
	}
	expectGuard := func(line string) {
		expect(line, terminal.Unsafe, "--accept compact")
		expect(line+" --accept compact --no-gap", terminal.Unsafe, "only continue after an offset gap")
		expect(line+" --accept compact", terminal.OK, "it lacks keys")
	}
	expectGuard("cluster recover --i-understand-data-loss --data-dir " + w.copyDir(holders[0].dir))
	w.perform(parseStep("start " + nodeNames(numbersOf(holders), " ")))
	expectGuard("stream recover " + s.Name + " --yes")
	w.perform(parseStep("settle"))

	last := &kgo.Record{Key: []byte("last"), Value: []byte("new")}
	w.pass(func() { w.must(c.ProduceSync(context.Background(), last).FirstErr()) })
	var first []tables.Message
	for i, m := range holders {
		var got []tables.Message
		w.demand("T1", func() string {
			r := replicaOn(m, s)
			commit, next := r.Committed()
			got, _ = messagesOf(r, commit)
			return unless(int64(next) == last.Offset+1 && len(got) > 1, fmt.Sprint(m.name(), " has recovered ", len(got), " records up to offset ", next))
		})
		if i == 0 {
			first = slices.Clone(got)
		} else if kept, _ := filepath.Glob(filepath.Join(m.dir, "quarantine", "*", "MANIFEST")); len(kept) == 0 {
			w.fail("T1: %s goes on with chunks that it has cleaned by lost messages", m.name())
		}
		if err := tables.Of(got).Differs(tables.Of(first)); err != nil {
			w.fail("T1: after the recovery, %s differs from %s: %v", m.name(), holders[0].name(), err)
		}
	}
	w.events.add("recovered tables", 1)
}
