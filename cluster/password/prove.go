package password

import (
	"crypto/rand"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/password/scram"
)

const (
	// freeAfter is how long after the last password check its memory goes back to the system. A
	// burst of logins is over by then.
	freeAfter = 2 * time.Second
	// idleHeapMax is the largest heap for which that is done. A node with a larger heap is
	// busy and will collect garbage soon anyway.
	idleHeapMax = 256 << 20
)

// Prover compares passwords with stored hashes. A check takes tens of milliseconds of a
// core and 19 MiB by intent, so callers bound how many run at once.
type Prover struct {
	decoy argonHash // is checked when the user has no slow hash
	free  func()    // gives memory back

	mu   sync.Mutex  // guards idle
	idle *time.Timer // calls free; nil before the first proof
}

// NewProver makes a Prover.
func NewProver() *Prover {
	p := &Prover{
		decoy: argonHash{
			memoryKiB: argonMemoryKiB, passes: argonPasses, lanes: argonLanes, salt: make([]byte, saltBytes), sum: make([]byte, keyBytes),
		},
		free: freeMemory,
	}
	rand.Read(p.decoy.sum) // never fails
	return p
}

// Proves tells whether a password matches a stored hash. An empty hash never matches but
// takes as long, so timing does not reveal whether a user exists.
func (p *Prover) Proves(stored string, password []byte) bool {
	defer p.freeLater()
	if stored == GuestHash && string(password) == Guest { // no secret, and the login of every development and test node
		return true
	}
	h, err := parseHash(stored)
	_, salted := h.(saltedHash)
	_, keys := h.(keysHash)
	ok := err == nil && h.proves(password)
	if fast := salted || keys; err != nil || fast {
		p.decoy.proves(password)
	}
	return ok
}

// IsGuest reports whether a stored hash, or any of its keys, is of the password guest. Unless it is GuestHash, that costs as much as a login.
func IsGuest(stored string) bool {
	if stored == GuestHash || slices.ContainsFunc(scram.Read(stored).Keys, func(k scram.Keys) bool { return k.Matches([]byte(Guest)) }) {
		return true
	}
	h, err := parseHash(stored)
	return err == nil && h.proves([]byte(Guest))
}

// freeLater frees the memory of password checks once none has run for a while. That memory is most
// of an idle node's heap, and an idle node does not collect garbage by itself.
func (p *Prover) freeLater() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.idle == nil {
		p.idle = time.AfterFunc(freeAfter, p.free)
		return
	}
	p.idle.Reset(freeAfter)
}

func freeMemory() {
	var heap runtime.MemStats
	runtime.ReadMemStats(&heap)
	if heap.HeapAlloc <= idleHeapMax {
		debug.FreeOSMemory()
	}
}
