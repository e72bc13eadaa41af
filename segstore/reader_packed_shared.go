package segstore

import "sync"

// A commit wakes all readers at a stream's tail, and each would convert the same chunk. So a Reader that
// finds its chunk being converted waits for the result, which takes no longer than its own conversion would.
// Nothing is kept for later Readers. So a converted chunk is in memory only while a Reader has reserved that.

// conversions are those in progress. The key is the first byte of the stored data. Every user of an
// entry retains that data, so its memory can't pass to another chunk meanwhile.
type conversions struct {
	mu      sync.Mutex // guards running, and the users of each
	running map[*byte]*sharedConversion
}

var runningConversions = conversions{running: map[*byte]*sharedConversion{}}

type sharedConversion struct {
	users int
	done  chan struct{} // closed once view and err are set
	view  View
	err   error
}

// do returns the result of convert, or of a call for the same stored data that has begun earlier.
func (cs *conversions) do(stored []byte, convert func() (View, error)) (View, error) {
	key := &stored[0]
	c, isFirst := cs.join(key)
	defer cs.leave(key, c)
	if isFirst {
		c.view, c.err = convert()
		close(c.done)
	}
	<-c.done
	if c.err == nil {
		c.view.owner.Retain()
	}
	return c.view, c.err
}

func (cs *conversions) join(key *byte) (c *sharedConversion, isFirst bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c = cs.running[key]; c == nil {
		c = &sharedConversion{done: make(chan struct{})}
		cs.running[key] = c
	}
	c.users++
	return c, c.users == 1
}

func (cs *conversions) leave(key *byte, c *sharedConversion) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c.users--; c.users == 0 {
		delete(cs.running, key)
		c.view.Release()
	}
}
