package broker

// Suspension is a set of reasons for which a node serves no clients.
type Suspension uint8

// The reasons for Suspend.
const (
	StalledDisk Suspension = 1 << iota
	StaleMetadata
	RemovedNode
)

// Suspend closes all connections and refuses new ones, until no reason is on. To its clients the
// node looks as if it had died, so they turn to another one. Suspend waits for nothing.
func (b *Broker) Suspend(reason Suspension, on bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !on {
		b.suspended.And(^uint32(reason))
		return
	}
	b.suspended.Or(uint32(reason))
	for s := range b.sessions {
		go s.Kill() // closing a socket waits for a send from a file, which may hang
	}
}

// Suspended returns the reasons that are on. It never blocks.
func (b *Broker) Suspended() Suspension { return Suspension(b.suspended.Load()) }
