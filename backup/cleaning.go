package backup

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// A round of the cleaner may remove a value because of a message from after a backup's cutoff. The backup would then have
// neither. So the command pauses the cleaners of all replicas before it takes the cutoff, until it has copied the stream.
//
// The pause only saves work. It is only in each node's memory, which a restart loses, so the command checks what it
// gets, and begins again if a round has run.

const (
	// PauseRenewal is how often a command repeats its Pause. The pause ends pauseLasts after the last time.
	PauseRenewal = 5 * time.Second
	pauseLasts   = 30 * time.Second
	// pauseTimeout bounds the wait for a node, which may be down.
	pauseTimeout = 3 * time.Second

	ownPausePath      = "/peer" + Path + "pause"
	pauseBodyBytesMax = 4 << 20
)

// Pause names all streams whose cleaners a command still needs paused. It replaces the earlier Pause with the same ID.
type Pause struct {
	ID      string              `json:"id"`
	Streams []chunk.Incarnation `json:"streams"`
}

// pause passes the call to all nodes.
func (s *service) pause(r *admin.Request) (any, error) {
	var body Pause
	if err := r.ReadLenientJSON(&body, pauseBodyBytesMax); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), pauseTimeout)
	defer cancel()
	// The next renewal tries a failed node again.
	_, _ = AskEach(&s.Parts, Members(r.View), func(node string) (any, error) { return admin.Post[any](ctx, s.peers, node, ownPausePath, r.User, body) })
	return nil, nil
}

func (s *service) pauseHere(r *admin.Request) (any, error) {
	var body Pause
	if err := r.ReadLenientJSON(&body, pauseBodyBytesMax); err != nil {
		return nil, err
	}
	held := new(heldPause)
	var pausing sync.WaitGroup
	held.resumes = make([]func(), len(body.Streams))
	for i, stream := range body.Streams {
		if replica, runs := s.Replicas.Running.Replica(stream); runs {
			pausing.Add(1)
			replica.PauseCleaning(func(resume func(), _ error) { // a replica that has failed cleans nothing
				held.resumes[i] = resume
				pausing.Done()
			})
		}
	}
	pausing.Wait()
	s.pauses.replace(body.ID, held)
	return nil, nil
}

// pauses holds the pauses that are in force on a node.
type pauses struct {
	mu   sync.Mutex
	byID map[string]*heldPause
}

type heldPause struct {
	resumes []func() // some may be nil
	expiry  *time.Timer
}

// replace ends the earlier pause of an ID only when the new one is in force, so no round begins between them.
func (p *pauses) replace(id string, held *heldPause) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.end(id)
	p.byID[id] = held
	held.expiry = time.AfterFunc(pauseLasts, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.byID[id] == held {
			p.end(id)
		}
	})
}

func (p *pauses) end(id string) {
	held := p.byID[id]
	if held == nil {
		return
	}
	delete(p.byID, id)
	held.expiry.Stop()
	for _, resume := range held.resumes {
		if resume != nil {
			resume()
		}
	}
}

// errOldReader refuses a command or a standby of release 0.10, which can't read a thinned chunk.
var errOldReader = errors.New("only release 0.11 or later can copy a compacted topic; " + upgradeCaller)

func checkReads(r *admin.Request, batch *archive.Batch) error {
	if r.Query("thinned") != "true" && batch.HasThinned() {
		return errOldReader
	}
	return nil
}

// keepTombstones keeps the tombstones that a feed has yet to copy. A feed names itself in ?copier=.
func keepTombstones(r *admin.Request, replica *replication.Replica, from chunk.Offset) {
	if copier := r.Query("copier"); copier != "" {
		replica.KeepTombstones(copier, from)
	}
}
