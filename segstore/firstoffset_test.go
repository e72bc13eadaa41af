package segstore

import (
	"testing"

	"github.com/millrace/millrace/segstore/segfile"
)

// The log of a restored stream keeps its first offset, whether it is empty or not.
func TestFirstOffset(t *testing.T) {
	const first = 5000
	damage := func(change func([]byte) []byte) func(*fixture) {
		return func(f *fixture) {
			f.edit(segfile.ManifestName, change)
			f.kill()
		}
	}
	for name, fault := range map[string]func(*fixture){
		"restart":       (*fixture).restart,
		"power loss":    (*fixture).powerOff,
		"torn record":   damage(func(b []byte) []byte { return b[:len(b)-3] }),
		"lost MANIFEST": damage(func([]byte) []byte { return nil }),
		"truncated": func(f *fixture) {
			keep := f.log.Tail().LSN
			f.elect()
			_, err := f.log.Truncate(keep)
			f.must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, memFS(), "data")
			f.config.FirstOffset = first
			f.restart()
			fault(f)
			f.wantAll(first, first)

			f.barrier()
			for range 2 {
				f.publish(3, 100)
				f.sync()
				next := f.log.Next()
				fault(f)
				f.wantAll(first, next)
				f.roll(true)
			}
		})
	}
}

// A lost log may return after its stream has begun anew at a later offset.
func TestFirstOffset_leavesAnOlderLog(t *testing.T) {
	f := newFixture(t, memFS(), "data")
	f.barrier()
	f.publish(3, 100)
	f.sync()
	next := f.log.Next()
	f.config.FirstOffset = 5000
	f.restart()
	f.wantAll(0, next)
}
