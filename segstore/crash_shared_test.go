package segstore_test

import (
	"fmt"
	"iter"
	"runtime/debug"
	"testing"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/wal"
)

// crashSharedLogBytes lets each file of the shared log hold about five chunks.
const crashSharedLogBytes = 8 << 10

// sharedSetups leave records in the shared log: of a new stream without chunks and with some, of an
// older stream, of sealed segments, in both files, in a full log, in a file that is used again, and
// beside a compaction.
var sharedSetups = []string{"F", "Feas", "Seasas", "Seascrasrasc", "Feasbsas", "Seasbsasbsbs", "SeasbsasWbsas", "DSasrasc", "GSasc"}

// sharedPointed are scripts in which a stale record would do harm.
var sharedPointed = []string{
	"eas:S", "F:e", "Fe:s", "Fe:Ls", "Fea:r", "Feas:Ls", "Feas:Lsr", "Feaf:r", "Feaf:q", "Feasbsas:W", "Feasbsa:sW", "FeasbsasW:Ls",
	"Seasas:qeLs", "Seasas:teas", "Seasas:tes", "Seasaf:q", "Seasaf:as", "Seascras:meLs", "Seasas:Xeas",
	"Seasbsas:qW", "Seasbsas:qeLsW", "Seasbsasbs:W", "Seasbsasbs:qeas", "SeasbsasWbsas:W", "SeasbsasWbsasWbs:as",
	"Seascbsasrasc:RW", "Seascrasrasc:Rk", "DSasrascrasc:C", "DSasrascrascC:k", "Feask:as", "SeasZ:r", "SeasZ:q", "SeasZ:X", "Feaso:as",
	"Feasasas:W", "FeasasasW:qeLs", "SeasasasW:teas", "SeasasasWbsas:W", // early write-backs
}

func (w *world) raise() (bool, error) {
	idle := w.store.Journal().InForce(journal.Format3)
	return !idle, w.store.Journal().Raise(journal.Format3)
}

func (w *world) checkpoint() (bool, error) {
	for steps := 0; ; steps++ {
		if more, err := w.store.CheckpointStep(); !more {
			return steps > 0, err
		}
	}
}

// appendMuch appends more bytes than a record of the shared log holds.
func (w *world) appendMuch() (bool, error) {
	entry := chunk.AppendSimple(nil, make([]byte, wal.DataBytesMax))
	c := segstore.NewChunk(len(entry))
	var b chunk.Builder
	b.Reset(c.Head, c.Data)
	b.AppendRun(entry, 1, 1)
	c.Head, c.Data, c.Header = b.Finish(w.meta(0))
	w.add(c)
	return true, w.append(c)
}

// logged returns the kinds of the stream's records that a start would replay.
func logged(disk vfs.FS) (kinds []wal.Kind) {
	_ = wal.Read(disk, crashDir, func(inc chunk.Incarnation, records iter.Seq2[*wal.Record, error]) error {
		for r, err := range records {
			if err == nil && inc == crashIncarnation {
				kinds = append(kinds, r.Kind)
			}
		}
		return nil
	})
	return kinds
}

// sharedScripts returns the pointed scripts, and each nth of those that take one step after a
// set-up. A long walk takes all of those, and all with two steps.
func sharedScripts(t *testing.T, each int) (scripts []script) {
	scripts = parseScripts(t, sharedPointed)
	letters := "WL"
	for _, o := range ops {
		letters += string(o.letter)
	}
	n := 0
	for _, setup := range sharedSetups {
		w, idle, err := script{setup: setup}.setUp(false)
		if idle || err != nil || len(logged(w.disk)) == 0 {
			t.Fatalf("set-up %s leaves no record in the shared log: idle %v, %v", setup, idle, err)
		}
		for _, first := range letters {
			n++
			if n%each == 0 || *crashLong || *segstore.Exhaustive {
				scripts = append(scripts, script{setup, string(first)})
			}
			for _, second := range letters {
				if *crashLong {
					scripts = append(scripts, script{setup, string(first) + string(second)})
				}
			}
		}
	}
	return scripts
}

// The shared log gives back every chunk that it has made durable, and none that was truncated or removed.
func TestCrash_sharedLog(t *testing.T) {
	segstore.OnlyComputes(t)
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	all, err := walk{statesMax: 4, statesMaxDeep: 1, deepEach: 64, goOnEach: 8, killsEach: 8, rotEach: 8}.walkAll(segstore.Sample(sharedScripts(t, 4)))
	if err != nil {
		t.Fatal(err)
	}
	fmt.Printf("FIGURE crash states with the shared log: %s\n", all)
	if all.states < 2000/segstore.SampleEach() {
		t.Errorf("only %d states", all.states)
	}
}

// Each operation of the shared log fails once, also by a full disk and inside of a checkpoint.
func TestFaults_sharedLog(t *testing.T) {
	segstore.OnlyComputes(t)
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	var some []script
	for i, s := range sharedScripts(t, 1000) {
		if i%2 == 1 || *crashLong || *segstore.Exhaustive {
			some = append(some, s)
		}
	}
	if cases := strikeAll(t, some); cases < 1000/segstore.SampleEach() {
		t.Errorf("only %d faults were struck", cases)
	}
}
