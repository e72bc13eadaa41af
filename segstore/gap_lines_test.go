package segstore

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/segfile"
)

// skipEpochs passes a gap in which two epochs begin, and appends the chunk after it.
func (f *fixture) skipEpochs() {
	f.t.Helper()
	tail := f.log.Tail().LSN
	f.must(f.log.Skip(Gap{Last: tail + 6, Lines: []manifest.EpochLine{
		{Epoch: f.epoch + 1, LSN: tail + 2, Offset: f.log.Next()},
		{Epoch: f.epoch + 2, LSN: tail + 4, Offset: f.log.Next()},
	}}))
	f.epoch += 2
	f.publish(1, 10)
}

// No chunk shows where an epoch began in a gap. A leader without that line stops its followers.
func TestSkip_linesSurvive(t *testing.T) {
	seal := func(f *fixture) { f.roll(true); f.sync() }
	retain := func(f *fixture) { f.must(f.log.Retention.SetLogStart(f.log.Segments()[1].FirstLSN)) }
	compact := func(f *fixture) { f.compactAll() }
	loseManifest := func(f *fixture) {
		f.stopped(func() { f.must(f.fs.Remove(f.log.file(segfile.ManifestName))) })
	}
	cut := func(f *fixture) {
		f.publish(1, 10)
		f.must(f.log.syncNow())
		f.restart() // The cut invalidates the checkpoint that this writes.
		_, err := f.log.Truncate(f.log.Tail().LSN - 1)
		f.must(err)
	}
	powerOff := (*fixture).powerOff
	for name, steps := range map[string][]func(*fixture){
		"retention reaches the active segment": {retain, powerOff, cut, seal, powerOff},
		"MANIFEST is lost after the seal":      {seal, loseManifest, compact, loseManifest},
		"MANIFEST is lost before the seal":     {loseManifest, cut, powerOff, seal, loseManifest},
		"the segment is scanned and sealed":    {powerOff, seal, cut, loseManifest},
	} {
		t.Run(name, func(t *testing.T) {
			f := memFixture(t)
			f.publish(2, 10)
			f.roll(true)
			f.skipEpochs()
			f.elect()
			f.skipEpochs()
			f.sync()
			want := f.log.Epochs()
			for i, step := range steps {
				step(f)
				if got := f.log.Epochs(); !slices.Equal(got, want) {
					t.Fatalf("step %d: epochs %v, want %v", i+1, got, want)
				}
			}
			if v, err := offline.VerifyDir(f.fs, f.log.dir, testIncarnation); err != nil || len(v.Problems) > 0 {
				t.Errorf("the files do not verify: %v, %v", v, err)
			}
		})
	}
}

// This is the limit in FORMAT.md 9.8: no footer or checkpoint has the lines yet.
func TestSkip_linesOnlyInALostManifest(t *testing.T) {
	f := memFixture(t)
	f.skipEpochs()
	f.sync()
	f.must(f.fs.Remove(f.log.file(segfile.ManifestName)))
	f.kill()
	f.wantAll(0, 2)
	want := []manifest.EpochLine{{Epoch: 1, LSN: 1}, {Epoch: 3, LSN: f.log.Tail().LSN}}
	if got := f.log.Epochs(); !slices.Equal(got, want) {
		t.Errorf("epochs %v, want %v", got, want)
	}
}
