package kafka

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password/scram"
	"github.com/millrace/millrace/internal/wait"
)

// loginStep is how far a connection's login has come.
type loginStep int

const (
	connected         loginStep = iota
	greeted                     // a request has come, but no SaslHandshake
	awaitsMessage               // SaslAuthenticate is next
	awaitsBareMessage           // the same after version 0 of SaslHandshake
	loggedIn
)

const (
	plainMechanism     = "PLAIN"
	bearerMechanism    = "OAUTHBEARER"
	anonymousMechanism = "ANONYMOUS"
	defaultVHost       = "/"
)

var (
	errNoLogin      = fmt.Errorf("%w: the client has not logged in: give it security.protocol=SASL_PLAINTEXT or SASL_SSL and a sasl.mechanism such as PLAIN, or set kafka.anonymous_user", errRequest)
	errLoginOrder   = fmt.Errorf("%w: a login is one SaslHandshake and then SaslAuthenticate, before all other calls, and only OAUTHBEARER may repeat it", errRequest)
	errLoginRefused = errors.New("login was refused; the node's log has the reason")
)

// login takes a connection into a virtual host.
type login struct {
	client        *broker.Client
	anonymousUser string
	renewed       func() // is called when a new token has replaced the rights
	step          loginStep
	mechanism     string          // never changes once the connection is open
	scram         *scram.Exchange // between its two messages
	renewing      bool            // an open connection has sent SaslHandshake again

	mu         sync.Mutex
	properties map[string]string // what the client says about itself
}

// awaitRequest waits for the size and call of the next request. Kafka has no call for "no SASL", so any call that
// needs a user logs the client in without it. That must happen before the rest is read, because the request may
// be a Produce far above the limit for strangers.
//
// Clients also open connections ahead of need, and send only ApiVersions. When the handshake timeout is over, such a
// connection is logged in rather than closed, if it could be.
func (l *login) awaitRequest() error {
	const sizeBytes, callBytes = 4, 2
	l.client.Ticket().Listening()
	if l.step == awaitsBareMessage {
		return nil
	}
	head, err := l.client.Reader().Peek(sizeBytes)
	if err == nil && binary.BigEndian.Uint32(head) < callBytes {
		return fmt.Errorf("%w: it is truncated before its call", errRequest)
	}
	if err == nil {
		head, err = l.client.Reader().Peek(sizeBytes + callBytes)
	}
	if socket.TimedOut(err) && l.step == greeted && l.withoutSASL() == nil {
		return nil
	}
	if err != nil {
		return err
	}
	switch key := kmsg.Key(binary.BigEndian.Uint16(head[sizeBytes:])); {
	case key == kmsg.ApiVersions, key == kmsg.SASLHandshake, key == kmsg.SASLAuthenticate:
		l.step = max(l.step, greeted)
		return nil
	case l.step == awaitsMessage:
		return errLoginOrder
	}
	return l.withoutSASL()
}

// withoutSASL logs the client in by its certificate, or else as the anonymous user.
func (l *login) withoutSASL() error {
	c := l.client
	c.Ticket().Answering()
	name := c.CertifiedUser(logins.KafkaPort)
	l.mechanism = "EXTERNAL"
	if name == "" {
		name = l.anonymousUser
		l.mechanism = anonymousMechanism
	}
	if name == "" {
		return errNoLogin
	}
	vhost, user := l.split(name)
	id, err := c.AuthenticateAs(logins.KafkaPort, user)
	if err != nil {
		return err
	}
	return l.enter(id, vhost)
}

// split reads "user" or "vhost:user". The name of an existing user may contain a colon, as a URI does.
func (l *login) split(name string) (vhost, user string) {
	if _, exists := l.client.Directory().View().User(name); exists {
		return defaultVHost, name
	}
	return cutVHost(name)
}

func cutVHost(name string) (vhost, user string) {
	if vhost, user, found := strings.Cut(name, ":"); found {
		return vhost, user
	}
	return defaultVHost, name
}

// mechanisms lists what the port offers. Nobody can have SCRAM keys while a node of the previous release is a member.
func (l *login) mechanisms() []string {
	offered := []string{plainMechanism}
	if l.client.Directory().View().Agreed() >= catalog.Release011 {
		offered = append(offered, string(scram.SHA256), string(scram.SHA512))
	}
	if l.client.TakesTokens() {
		offered = append(offered, bearerMechanism)
	}
	return offered
}

// handshake may return both an answer and the error that ends the connection after it. So may authenticate.
func (l *login) handshake(q *kmsg.SASLHandshakeRequest) (kmsg.Response, error) {
	a := &kmsg.SASLHandshakeResponse{Version: q.Version, SupportedMechanisms: l.mechanisms()}
	mayRenew := l.step == loggedIn && l.mechanism == bearerMechanism && !l.renewing
	switch {
	case mayRenew && q.Mechanism == bearerMechanism && q.Version > 0:
		l.renewing = true
		return a, nil
	case l.step != greeted:
		return nil, errLoginOrder
	case !slices.Contains(a.SupportedMechanisms, q.Mechanism):
		a.ErrorCode = unsupportedSASLMechanism
		return a, fmt.Errorf("%w: the SASL mechanism is %.40q: use %s", errRequest, q.Mechanism, strings.Join(a.SupportedMechanisms, " or "))
	case q.Version == 0:
		l.step = awaitsBareMessage
	default:
		l.step = awaitsMessage
	}
	l.mechanism = q.Mechanism
	return a, nil
}

func (l *login) authenticate(q *kmsg.SASLAuthenticateRequest) (kmsg.Response, error) {
	if l.step != awaitsMessage && !l.renewing {
		return nil, errLoginOrder
	}
	l.renewing = false
	answer, err := l.exchange(q.SASLAuthBytes)
	a := &kmsg.SASLAuthenticateResponse{Version: q.Version, SASLAuthBytes: answer}
	switch {
	case errors.Is(err, errLoginRefused), errors.Is(err, errScramRefused):
		a.ErrorCode = saslAuthenticationFailed
		a.ErrorMessage = messageOf(err)
	case err != nil:
		return nil, err
	default:
		a.SessionLifetimeMillis = l.lifetimeMillis()
	}
	return a, err
}

// exchange takes a client's message, and returns the server's. Clients give up at a refusal, so a temporary cause, such
// as a quota or a busy node, only closes the connection.
func (l *login) exchange(message []byte) (answer []byte, err error) {
	l.client.Ticket().Answering()
	arrived := time.Now()
	refused := errLoginRefused
	switch l.mechanism {
	case plainMechanism:
		err = l.tryPlain(message)
	case bearerMechanism:
		err = l.tryBearer(message)
	default:
		answer, err = l.tryScram(message)
		refused = errScramRefused
	}
	if err == nil || errors.Is(err, logins.ErrLate) || errors.Is(err, admission.ErrQuota) {
		return answer, err
	}
	l.client.DelayRefusal(arrived)
	// Each retry of an outdated SCRAM client is a new guess, so after a change of password the right one meets the limit too.
	if errors.Is(refused, errScramRefused) && errors.Is(err, logins.ErrLimited) {
		return nil, err
	}
	return nil, refused
}

// tryPlain reads "authorization id, 00, user, 00, password". Some clients repeat the user as the authorization id.
func (l *login) tryPlain(message []byte) error {
	parts := strings.SplitN(string(message), "\x00", 4)
	if len(parts) != 3 || cmp.Or(parts[0], parts[1]) != parts[1] {
		l.client.Warn(logins.ErrMalformed)
		return logins.ErrMalformed
	}
	vhost, user := l.split(parts[1])
	id, err := l.client.Authenticate(logins.KafkaPort, plainMechanism, []byte("\x00"+user+"\x00"+parts[2]))
	if err != nil {
		return err
	}
	return l.enter(id, vhost)
}

func (l *login) enter(id logins.Identity, vhost string) error {
	c := l.client
	c.LogIn(id, c.Kill)
	if err := c.Enter(vhost); err != nil {
		c.Warn(err)
		return err
	}
	c.Open(requestBytesMax, 0)
	l.step = loggedIn
	if !c.MayStay() {
		c.Kill()
		return wait.ErrClosed
	}
	return nil
}

func (l *login) isAnonymous() bool { return l.mechanism == anonymousMechanism }

// note keeps the first value that the client gives for a property.
func (l *login) note(property, value string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if value != "" && l.properties[property] == "" {
		l.properties[property] = strings.Clone(shorten(value))
	}
}

func (l *login) property(name string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.properties[name]
}

func (l *login) describe(c *broker.Connection) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.Mechanism = l.mechanism
	c.Properties = maps.Clone(l.properties)
}
