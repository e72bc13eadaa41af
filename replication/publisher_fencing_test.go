package replication

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

func (f *fixture) claim(instance, replaces tracking.Instance) (owner tracking.Instance, err error) {
	done := make(chan error, 1)
	f.replica.Claim("p", tracking.Claim{Instance: instance, Replaces: replaces}, func(now tracking.Instance, err error) {
		owner = now
		done <- err
	})
	err = <-done
	return owner, err
}

func (f *fixture) wantOwner(instance, replaces, want tracking.Instance) {
	f.t.Helper()
	if got, err := f.claim(instance, replaces); err != nil || got != want {
		f.t.Fatalf("%d in place of %d: the owner is %d, want %d: %v", instance, replaces, got, want, err)
	}
}

func TestClaim_survivesAPowerLoss(t *testing.T) {
	disk := vfstest.NewMem()
	f := newFixture(t, disk, "/data")
	f.lead(1)
	f.wantOwner(7, 0, tracking.NoInstance) // an older release may still open this log
	f.must(f.store.Journal().Raise(journal.Format6))
	f.wantOwner(tracking.OtherClient, 0, tracking.NoInstance)
	f.wantOwner(7, 0, 7)
	f.wantOwner(8, 0, 7)
	f.wantOwner(8, 7, 8)

	f = f.on(disk.Crash(vfstest.Policy{Writes: vfstest.KeepNone, Names: vfstest.KeepNone}, vfstest.Seeded(1)))
	f.lead(2)
	f.wantOwner(7, 0, 8)
	f.wantOwner(tracking.OtherClient, 0, tracking.OtherClient)
	f.wantOwner(8, 7, tracking.OtherClient)

	f.turn(func() { f.replica.configure(Settings{Mirror: true}) })
	f.turn(func() { f.replica.configure(Settings{}) })
	f.wantOwner(9, 0, 9) // it has begun on the other site
}

func TestClaim_refusedNewcomerFencesNobody(t *testing.T) {
	f := newFixture(t, vfstest.NewMem(), "/data", func(f *fixture) { f.config.Duplicates = Refuse })
	f.must(f.store.Journal().Raise(journal.Format6))
	f.lead(1)
	f.wantOwner(7, 0, 7)
	f.declare("p")
	if _, err := f.claim(8, 7); !errors.Is(err, ErrReferenceInUse) {
		t.Fatal(err)
	}
	f.wantOwner(7, 0, 7)
}
