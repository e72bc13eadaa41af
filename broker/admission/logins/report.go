package logins

import (
	"errors"
	"fmt"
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

// IsUnrelatedToPassword reports whether a login failed for a reason other than its password.
func IsUnrelatedToPassword(err error) bool {
	return errors.Is(err, ErrMechanism) || errors.Is(err, ErrMalformed) || errors.Is(err, ErrLoopbackOnly)
}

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
func (g *Guard) recordFailure(from Endpoint, user string, err error) error {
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
	} else if errors.Is(err, ErrLimited) { // or the wrong passwords would hide that right ones are refused too
		who += " limited"
	}
	if repeated, others, due := g.logLimiter.Due(who, time.Now()); due {
		g.config.Warn("login failed", "user", user, "address", address, "port", from.Port.String(), "error", err, "repeated", repeated, "others", others)
	}
	return fmt.Errorf("%w: user %q from %s", err, user, address)
}

const (
	// linesMax bounds the log lines per minute about failed logins, over all users and addresses.
	linesMax  = 20
	logWindow = time.Minute
)
