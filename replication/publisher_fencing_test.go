package replication

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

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
	f.wantOwner(tracking.OtherClient, 0, tracking.NoInstance)
	f.wantOwner(7, 0, 7)
	f.wantOwner(8, 0, 7)
	f.wantOwner(8, 7, 8)

	f = f.on(disk.Crash(vfstest.Policy{Writes: vfstest.KeepNone, Names: vfstest.KeepNone}, vfstest.Seeded(1)))
	f.lead(2)
	f.wantOwner(7, 0, 8)
	f.wantOwner(tracking.OtherClient, 0, tracking.OtherClient)
	f.wantOwner(8, 7, tracking.OtherClient)

	f.inIteration(func() { f.replica.configure(Settings{Mirror: true}) })
	f.inIteration(func() { f.replica.configure(Settings{}) })
	f.wantOwner(9, 0, 9) // it has begun on the other site
}

func TestClaim_refusedNewcomerFencesNobody(t *testing.T) {
	f := newFixture(t, vfstest.NewMem(), "/data", func(f *fixture) { f.config.Duplicates = Refuse })
	f.lead(1)
	f.wantOwner(7, 0, 7)
	f.declare("p")
	if _, err := f.claim(8, 7); !errors.Is(err, ErrReferenceInUse) {
		t.Fatal(err)
	}
	f.wantOwner(7, 0, 7)
}

// newOwnedName returns a leader whose disk can hang, and on which instance 7 owns the name "p".
func newOwnedName(t *testing.T) *fixture {
	f := newFixture(t, vfstest.NewMem(), "/data", faulty)
	f.lead(1)
	f.wantOwner(7, 0, 7)
	return f
}

// hangSyncs keeps every further chunk from being committed until the returned function is called.
func (f *fixture) hangSyncs() (release func()) {
	released := make(chan struct{})
	f.fs.(*vfstest.Faulty).Add(vfstest.Rule{Ops: vfstest.OpSync, Fault: vfstest.Fault{Hang: released}})
	return func() { close(released) }
}

// waits reports whether a call still runs after a second of virtual time.
func waits(call func()) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		call()
	}()
	select {
	case <-done:
		return false
	case <-time.After(time.Second):
		return true
	}
}

func (f *fixture) claimWaits(instance, replaces tracking.Instance) bool {
	return waits(func() { _, _ = f.claim(instance, replaces) })
}

func TestClaim_withoutAnInstanceWaitsForNoMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newOwnedName(t)
		f.wantOwner(tracking.OtherClient, 0, tracking.OtherClient)
		defer f.hangSyncs()()
		f.replica.Publish(batchOf(f.declare("p"), newCollector(), numbered(1, 1, 10)...))
		synctest.Wait()
		if f.claimWaits(tracking.OtherClient, 0) {
			t.Error("a claim that fences nobody waits for a sync")
		}
		if !waits(func() { _, _, _ = f.sequence("p") }) {
			t.Error("F3: the query after it returns before the name's last id is committed")
		}
	})
}

// A crash would give the name back to instance 7. So even a repeated claim, which changes nothing, must wait.
func TestClaim_waitsForAnUncommittedOwner(t *testing.T) {
	for _, successor := range []tracking.Instance{8, tracking.OtherClient} {
		synctest.Test(t, func(t *testing.T) {
			f := newOwnedName(t)
			defer f.hangSyncs()()
			for attempt := range 2 {
				if !f.claimWaits(successor, 7) {
					t.Errorf("F4: attempt %d of instance %d is answered before its commit", attempt, successor)
				}
			}
		})
	}
}

func TestClaim_withoutAnInstanceAfterAnElection(t *testing.T) {
	f := newOwnedName(t)
	f.wantOwner(tracking.OtherClient, 0, tracking.OtherClient)
	f.lead(2)
	f.wantOwner(tracking.OtherClient, 0, tracking.OtherClient)
	f.wantOwner(7, 0, tracking.OtherClient)
}
