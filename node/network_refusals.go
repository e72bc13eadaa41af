package node

import (
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/internal/pace"
	"github.com/millrace/millrace/replication/link"
)

// refusalLog logs refused connections at a bounded rate, so strangers can't fill the disk.
type refusalLog struct {
	log   hclog.Logger
	lines pace.Limiter

	mu sync.Mutex // guards the fields below
	// earlySince and earlyLast are the first and latest of a series of early refusals.
	earlySince, earlyLast time.Time
}

// early lists refusals that also occur in a normal start: a node connects to one that
// doesn't know yet that both are members, or hangs up because it has its answer. They are
// logged only if they persist.
var early = []error{link.ErrCluster, link.ErrStranger, link.ErrBusy, io.EOF, syscall.ECONNRESET}

const (
	earlyInterval = time.Minute     // a longer pause starts a new series
	refusedEvery  = 5 * time.Second // the shortest time between two log lines
)

func (s *refusalLog) refused(from net.Addr, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.ContainsFunc(early, func(e error) bool { return errors.Is(err, e) }) {
		now := time.Now()
		if now.Sub(s.earlyLast) > earlyInterval {
			s.earlySince = now
		}
		s.earlyLast = now
		if now.Sub(s.earlySince) < refusedEvery {
			return
		}
	}
	if others, ok := s.lines.Allow(refusedEvery); ok {
		s.log.Warn("a connection between nodes was refused", "from", from.String(), "error", err, "others", others)
	}
}
