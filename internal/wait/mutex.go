package wait

import "sync"

// Mutex is a lock whose holder may wait for a timer or the network. A goroutine that waits
// for a sync.Mutex stops the clock of testing/synctest, so such a holder would never go on.
// Waiters get the lock in the order of their arrival. The zero value is unlocked. If the first Lock
// runs in a synctest bubble, all later calls must run in that bubble.
type Mutex struct {
	once sync.Once
	held chan struct{}
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	m.held <- struct{}{}
}

// Unlock undoes Lock.
func (m *Mutex) Unlock() {
	select {
	case <-m.held:
	default:
		panic("wait: Unlock of an unlocked Mutex")
	}
}

// RWMutex is the readers-writer form of Mutex, but keeps no order. A waiting writer keeps new
// readers out. The zero value is unlocked.
type RWMutex struct {
	mu        sync.Mutex // guards the fields below
	changed   sync.Cond
	readers   int
	hasWriter bool // a writer holds the lock, or waits for the readers to leave
}

// RLock takes the lock for reading.
func (m *RWMutex) RLock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.hasWriter {
		m.awaitChange()
	}
	m.readers++
}

// RUnlock undoes RLock.
func (m *RWMutex) RUnlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.readers == 0 {
		panic("wait: RUnlock of an RWMutex without readers")
	}
	m.readers--
	if m.readers == 0 {
		m.changed.Broadcast()
	}
}

// Lock takes the lock for writing.
func (m *RWMutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.hasWriter {
		m.awaitChange()
	}
	m.hasWriter = true
	for m.readers > 0 {
		m.awaitChange()
	}
}

// Unlock undoes Lock.
func (m *RWMutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.hasWriter {
		panic("wait: Unlock of an RWMutex without a writer")
	}
	m.hasWriter = false
	m.changed.Broadcast()
}

func (m *RWMutex) awaitChange() {
	if m.changed.L == nil { // set only once, because a waking goroutine reads it without mu
		m.changed.L = &m.mu
	}
	m.changed.Wait()
}
