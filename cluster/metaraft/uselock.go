package metaraft

import "sync"

// useLock is a readers-writer lock for holders that wait for timers and for other nodes. It is built
// on a sync.Cond, because a goroutine that waits for a sync.RWMutex stops the clock of
// testing/synctest, and the holder would then wait for ever. A waiting writer keeps new readers out.
type useLock struct {
	changed   *sync.Cond // its lock guards the fields below
	readers   int
	hasWriter bool // a writer holds the lock, or waits for the readers to leave
}

func newUseLock() *useLock { return &useLock{changed: sync.NewCond(new(sync.Mutex))} }

func (l *useLock) RLock() {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for l.hasWriter {
		l.changed.Wait()
	}
	l.readers++
}

func (l *useLock) RUnlock() {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	l.readers--
	if l.readers == 0 {
		l.changed.Broadcast()
	}
}

func (l *useLock) Lock() {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for l.hasWriter {
		l.changed.Wait()
	}
	l.hasWriter = true
	for l.readers > 0 {
		l.changed.Wait()
	}
}

func (l *useLock) Unlock() {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	l.hasWriter = false
	l.changed.Broadcast()
}
