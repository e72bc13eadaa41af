package broker

// Suspend closes all connections and refuses new ones, or accepts them again. To its clients the
// node looks as if it had died, so they turn to another one. Suspend waits for nothing.
func (b *Broker) Suspend(on bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.suspended = on; !on {
		return
	}
	for s := range b.sessions {
		go s.Kill() // closing a socket waits for a send from a file, which may hang
	}
}
