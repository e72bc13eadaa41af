package wait

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Holders take turns in the order of their arrival, and virtual time passes while the others wait.
func TestMutex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, begin := new(Mutex), time.Now()
		var holders sync.WaitGroup
		for i := range 3 {
			holders.Go(func() {
				m.Lock()
				defer m.Unlock()
				if waited := time.Since(begin); waited != time.Duration(i)*time.Second {
					t.Errorf("holder %d waited %s", i, waited)
				}
				time.Sleep(time.Second)
			})
			synctest.Wait()
		}
		holders.Wait()
	})
}

// Readers share the lock. A writer waits for them, and holds up the readers and writers after it.
func TestRWMutex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, begin := new(RWMutex), time.Now()
		var holders sync.WaitGroup
		hold := func(name string, lock, unlock func(), want ...time.Duration) {
			holders.Go(func() {
				lock()
				defer unlock()
				if waited := time.Since(begin); !slices.Contains(want, waited) {
					t.Errorf("%s waited %s, want one of %s", name, waited, want)
				}
				time.Sleep(time.Second)
			})
			synctest.Wait()
		}
		hold("a reader", l.RLock, l.RUnlock, 0)
		hold("a second reader", l.RLock, l.RUnlock, 0)
		hold("a writer", l.Lock, l.Unlock, time.Second)
		hold("a later reader", l.RLock, l.RUnlock, 2*time.Second, 3*time.Second)
		hold("a later writer", l.Lock, l.Unlock, 2*time.Second, 3*time.Second)
		holders.Wait()
		if took := time.Since(begin); took != 4*time.Second {
			t.Errorf("all took %s, so the last two have overlapped", took)
		}
	})
}

// A stray unlock would let two holders in later.
func TestUnlock_panicsWithoutAHolder(t *testing.T) {
	for name, unlock := range map[string]func(){"Mutex": new(Mutex).Unlock, "writer": new(RWMutex).Unlock, "reader": new(RWMutex).RUnlock} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("no panic")
				}
			}()
			unlock()
		})
	}
}
