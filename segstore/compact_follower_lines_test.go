package segstore

import (
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/offline/offlinetest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/tracking"
)

// skipEpochs passes a compacted range in which two epochs begin, and appends the chunk after it.
func (f *fixture) skipEpochs() {
	f.t.Helper()
	tail := f.log.Tail().LSN
	f.must(f.log.Skip(CompactedRange{Last: tail + 6, Lines: []manifest.EpochLine{
		{Epoch: f.epoch + 1, LSN: tail + 2, Offset: f.log.Next()},
		{Epoch: f.epoch + 2, LSN: tail + 4, Offset: f.log.Next()},
	}}))
	f.epoch += 2
	f.publish(1, 10)
}

// No chunk shows where an epoch began in a compacted range. A leader without that line stops its followers.
func TestSkip_linesSurvive(t *testing.T) {
	seal := func(f *fixture) { f.roll(true); f.sync() }
	retain := func(f *fixture) { f.must(f.log.Retention.SetLogStart(f.log.Segments()[1].FirstLSN)) }
	compact := func(f *fixture) { f.compactAll() }
	loseManifest := func(f *fixture) {
		f.stopped(func() { f.must(f.fs.Remove(f.log.folder.file(segfile.ManifestName))) })
	}
	truncation := func(f *fixture) {
		f.publish(1, 10)
		f.must(f.log.syncNow())
		f.restart() // The truncation invalidates the checkpoint that this writes.
		_, err := f.log.Truncate(f.log.Tail().LSN - 1)
		f.must(err)
	}
	powerOff := (*fixture).powerOff
	for name, steps := range map[string][]func(*fixture){
		"retention reaches the active segment": {retain, powerOff, truncation, seal, powerOff},
		"MANIFEST is lost after the seal":      {seal, loseManifest, compact, loseManifest},
		"MANIFEST is lost before the seal":     {loseManifest, truncation, powerOff, seal, loseManifest},
		"the segment is scanned and sealed":    {powerOff, seal, truncation, loseManifest},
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
			if v, err := offlinetest.VerifyDir(f.fs, f.log.folder.dir, testIncarnation); err != nil || len(v.Problems) > 0 {
				t.Errorf("the files do not verify: %v, %v", v, err)
			}
		})
	}
}

// wantEpochs checks the epoch table now, and after each event that reads it from other files.
func (f *fixture) wantEpochs(want []manifest.EpochLine) {
	f.t.Helper()
	seal := func() { f.roll(true); f.sync() }
	for i, step := range []func(){f.sync, f.restart, seal, f.powerOff, f.crashWithoutManifest, f.powerOff} {
		step()
		if got := f.log.Epochs(); !slices.Equal(got, want) {
			f.t.Fatalf("step %d: epochs %v, want %v", i+1, got, want)
		}
	}
	if v, err := offlinetest.VerifyDir(f.fs, f.log.folder.dir, testIncarnation); err != nil || len(v.Problems) > 0 {
		f.t.Errorf("the files do not verify: %v, %v", v, err)
	}
}

func (f *fixture) crashWithoutManifest() {
	f.t.Helper()
	f.sync()
	f.must(f.fs.Remove(f.log.folder.file(segfile.ManifestName)))
	f.kill()
}

// Epoch 1 ends at LSN 2, inside the compacted range. A leader whose table let it end later would tell a
// follower that the uncommitted chunks of that epoch are committed.
func TestSkip_lostLinesNeverExtendAnEpoch(t *testing.T) {
	// Release 0.1 left the lines of compacted ranges out of footers and checkpoints.
	asReleased := func(f *fixture) { f.log.progress.summary.Lines = f.log.progress.summary.Lines[:1] }
	seal := func(f *fixture) { f.roll(true); f.sync() }
	compact := func(f *fixture) { f.compactAll() }
	damageLastRecord := func(f *fixture) {
		f.edit(segfile.ManifestName, func(b []byte) []byte { return b[:len(b)-1] })
		f.kill()
	}
	restoreOldCopy := func(f *fixture) {
		f.edit(segfile.ManifestName, func([]byte) []byte { return manifest.Encode(testIncarnation, nil) })
		f.kill()
	}
	// The start that rebuilds MANIFEST from the footers dies before it estimates any line.
	dieAfterRebuild := func(f *fixture) {
		state := &f.log.segments.state
		state.Lines = state.Lines[:1]
		f.must(f.log.segments.records.rewrite(state.Records()))
		f.kill()
	}
	lose, restart, elect := (*fixture).crashWithoutManifest, (*fixture).restart, (*fixture).elect
	type steps []func(*fixture)
	type lines = []manifest.EpochLine
	first, estimate := manifest.EpochLine{Epoch: 1, LSN: 1}, manifest.EpochLine{Epoch: 3, LSN: 2}
	for name, c := range map[string]struct {
		steps steps
		want  lines
	}{
		"only MANIFEST had them":   {steps{lose}, lines{first, estimate}},
		"the last record is lost":  {steps{damageLastRecord}, lines{first, {Epoch: 2, LSN: 3}, {Epoch: 3, LSN: 4}}},
		"an old checkpoint":        {steps{asReleased, restart, lose}, lines{first, estimate}},
		"an old footer":            {steps{asReleased, seal, lose}, lines{first, estimate}},
		"an old, compacted footer": {steps{asReleased, seal, seal, seal, compact, lose}, lines{first, estimate}},
		"a rebuild is interrupted": {steps{asReleased, seal, dieAfterRebuild}, lines{first, estimate}},
		"an old copy of MANIFEST":  {steps{asReleased, elect, seal, restoreOldCopy}, lines{first, estimate, {Epoch: 4, LSN: 9, Offset: 2}}},
		"a later epoch follows":    {steps{asReleased, elect, seal, lose}, lines{first, estimate, {Epoch: 4, LSN: 9, Offset: 2}}},
	} {
		t.Run(name, func(t *testing.T) {
			f := memFixture(t)
			f.skipEpochs()
			f.sync()
			for _, step := range c.steps {
				step(f)
			}
			f.wantEpochs(c.want)
			f.wantAll(0, 2)
		})
	}
}

func TestSkip_rebuildsFromALoneFileThatBeginsInAGap(t *testing.T) {
	for name, c := range map[string]struct {
		stop func(*fixture)
		want []manifest.EpochLine
	}{
		"without a checkpoint": {(*fixture).kill, []manifest.EpochLine{{Epoch: 3, LSN: 9}}},
		"with a checkpoint":    {(*fixture).restart, []manifest.EpochLine{{Epoch: 1, LSN: 9}, {Epoch: 2, LSN: 11}, {Epoch: 3, LSN: 13}}},
	} {
		t.Run(name, func(t *testing.T) {
			f := memFixture(t)
			_, err := f.log.Reset(manifest.Start{LSN: 10, Line: manifest.EpochLine{Epoch: 1, LSN: 1}})
			f.must(err)
			f.skipEpochs()
			c.stop(f)
			f.crashWithoutManifest()
			f.wantAll(0, 2)
			f.log.writer.tracking = tracking.New(f.log.config.Caps, 1) // The next snapshot would come from a leader.
			f.roll(true)
			f.wantEpochs(c.want)
		})
	}
}

// An operator may force a lagging replica to lead. Its own chunks then take the compacted range's LSNs.
func TestSkip_crashLeavesNoLinesAboveTheTail(t *testing.T) {
	f := memFixture(t)
	f.sync()
	f.skipEpochs()
	f.powerOff()
	f.elect()
	f.publish(6, 10)
	f.wantEpochs([]manifest.EpochLine{{Epoch: 1, LSN: 1}, {Epoch: 4, LSN: 2}})
}

// A process may have died after it renamed a MANIFEST without records. A start does not sync that name.
func TestSkip_firstRecordSyncsTheName(t *testing.T) {
	f := memFixture(t)
	f.sync()
	name := f.log.folder.file(segfile.ManifestName)
	f.stopped(func() {
		file, err := f.fs.OpenFile(name+segfile.TempSuffix, os.O_WRONLY|os.O_CREATE, segfile.FilePerm)
		f.must(err)
		_, err = file.WriteAt(manifest.Encode(testIncarnation, nil), 0)
		f.must(errors.Join(err, file.Sync(), file.Close(), f.fs.Rename(file.Name(), name)))
	})
	f.skipEpochs()
	f.sync()
	want := f.log.Epochs()
	f.powerOff()
	f.wantEpochs(want)
}
