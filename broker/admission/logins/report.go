package logins

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/admission/tokens"
)

// Port is the kind of port that a login came by.
type Port int

const (
	StreamPort Port = iota
	HTTPPort
	AMQPPort
	KafkaPort
	ports int = iota
)

func (p Port) String() string { return [...]string{"stream", "http", "amqp", "kafka"}[p] }

// reasons gives each login error its metric label. The first matching row counts.
var reasons = [...]struct {
	err  error
	name string
}{{ErrWrong, "wrong"}, {ErrLimited, "limited"}, {ErrLoopbackOnly, "loopback_only"}, {tokens.ErrRefused, "token"}, {tokens.ErrNoKeys, "no_keys"}, {ErrLate, "late"}}

// Logged reports whether err is a failed login that a Guard has counted and logged.
func Logged(err error) bool {
	for _, reason := range reasons {
		if errors.Is(err, reason.err) {
			return true
		}
	}
	return false
}

// counts are the failed logins since the start.
type counts [ports][len(reasons)]atomic.Uint64

// Failures counts the failed logins since startup for one port and reason.
type Failures struct {
	Port   Port
	Reason string // wrong, limited, loopback_only, token, no_keys or late
	Count  uint64
}

// Failures lists every kind of port with every reason.
func (g *Guard) Failures() (list []Failures) {
	for port := range g.counts {
		for i, reason := range reasons {
			list = append(list, Failures{Port(port), reason.name, g.counts[port][i].Load()})
		}
	}
	return list
}

// recordFailure counts and logs a failure. It returns err with the user and address added.
func (g *Guard) recordFailure(from Origin, user string, err error) error {
	if err == nil {
		return nil
	}
	for i, reason := range reasons {
		if errors.Is(err, reason.err) {
			g.counts[from.Port][i].Add(1)
			break
		}
	}
	if tokens.Resembles([]byte(user)) { // the client has put it in the wrong field
		user = "(a token as the name)"
	} else if len(user) > userBytesMax {
		user = fmt.Sprintf("a name of %d bytes", len(user))
	}
	address := from.Address.String()
	who := user + " " + address
	if user == unknownTokenUser { // tokens fail for many reasons, and only the log has them
		who += " " + err.Error()
	}
	if repeated, others, due := g.logLimiter.due(who, time.Now()); due {
		g.config.Warn("login failed", "user", user, "address", address, "port", from.Port.String(), "error", err, "repeated", repeated, "others", others)
	}
	return fmt.Errorf("%w: user %q from %s", err, user, address)
}

const (
	// linesMax bounds the log lines per minute about failed logins, over all users and addresses.
	linesMax  = 20
	logWindow = time.Minute
)

// logLimiter limits the log to one line per minute for each user and address.
type logLimiter struct {
	mu    sync.Mutex // guards the fields below
	since time.Time  // when the minute began
	lines map[string]*int
	last  map[string]*int // of the minute before
	left  int             // failures without a line of their own
}

// due says whether to log a failure now, how often it was repeated since its last line,
// and how many others were left out.
func (s *logLimiter) due(who string, now time.Time) (repeated, others int, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lines == nil || now.Sub(s.since) >= logWindow {
		s.since = now
		s.last = s.lines
		s.lines = map[string]*int{}
	}
	if again := s.lines[who]; again != nil {
		*again++
		return 0, 0, false
	}
	if len(s.lines) >= linesMax {
		s.left++
		return 0, 0, false
	}
	s.lines[who] = new(int)
	if before := s.last[who]; before != nil {
		repeated = *before
	}
	others = s.left
	s.left = 0
	return repeated, others, true
}
