package client

import "sync"

// longLock is a mutex that may be held while waiting for a broker or a timer. A goroutine that waits for a sync.Mutex
// would stop the clock of testing/synctest, so its holder would never go on. The zero value is unlocked.
type longLock struct {
	once sync.Once
	held chan struct{}
}

func (l *longLock) Lock() {
	l.once.Do(func() { l.held = make(chan struct{}, 1) })
	l.held <- struct{}{}
}

func (l *longLock) Unlock() { <-l.held }
