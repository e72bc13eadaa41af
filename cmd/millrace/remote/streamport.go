package remote

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/exit"
	"github.com/millrace/millrace/cmd/millrace/screen"
	"github.com/millrace/millrace/cmd/millrace/terminal"
	"github.com/millrace/millrace/wire"
)

// StreamPort is how a command reaches a broker by the stream protocol: ours
// or any other that speaks it.
type StreamPort struct {
	t           *terminal.Terminal
	who         credentials
	trust       trust
	tls         bool
	Addr, VHost string
	Timeout     time.Duration
	flags       *pflag.FlagSet
}

func (a *StreamPort) AddFlags(flags *pflag.FlagSet, t *terminal.Terminal) {
	a.t = t
	a.who.addFlags(flags, t)
	a.trust.addFlags(flags, t)
	flags.StringVar(&a.Addr, "stream", t.Getenv("MILLRACE_STREAM"), "HOST[:PORT] of a node, or several with commas: the first that answers is taken (MILLRACE_STREAM; default localhost; port 5552, over TLS 5551)")
	flags.BoolVar(&a.tls, "tls", t.Getenv("MILLRACE_TLS") != "", "connect over TLS; --ca, --cert and --insecure mean it too (MILLRACE_TLS=1)")
	a.flags = flags
	flags.StringVar(&a.VHost, "vhost", "/", "virtual host")
	flags.DurationVar(&a.Timeout, "timeout", 10*time.Second, "how long to wait for an answer")
}

// goOnWithin is how long a command that goes on after failures waits for a node: a node
// that restarts, or the second one of a cluster, often is back within it.
const goOnWithin = 30 * time.Second

// GoOn gives a command that goes on after failures its patience.
func (a *StreamPort) GoOn(cmd *cobra.Command) {
	flag := cmd.Flags().Lookup("timeout")
	flag.Usage = "how long to wait for an answer or a confirm, and after a failure for a node"
	flag.DefValue, a.Timeout = goOnWithin.String(), goOnWithin
}

// Config is what to dial with; name is shown by the broker's tools.
func (a *StreamPort) Config(name string) (client.Config, error) {
	password, err := a.who.Password(a.t)
	if err != nil {
		return client.Config{}, err
	}
	cfg := client.Config{User: a.who.User, Password: password, VirtualHost: a.VHost, Name: name, Timeout: a.Timeout}
	secure := a.tls || a.trust.given()
	port := streamPort
	if secure {
		port = streamPortTLS
	}
	if cfg.Addrs, err = streamAddresses(cmp.Or(strings.Trim(a.Addr, ", "), "localhost"), port); err != nil {
		return cfg, err
	}
	a.Addr = strings.Join(cfg.Addrs, ", ")
	if !secure {
		return cfg, nil
	}
	cfg.TLS, err = a.trust.Settings()
	// With a certificate and no user name, the user is the one that the certificate names.
	cfg.External = a.trust.cert != "" && !a.flags.Changed("user") && a.t.Getenv("MILLRACE_USER") == ""
	return cfg, err
}

// codeExits maps the protocol's response codes; others are plain failures.
var codeExits = map[wire.ResponseCode]int{
	wire.CodeStreamDoesNotExist:       exit.NotFound,
	wire.CodeStreamAlreadyExists:      exit.Conflict,
	wire.CodeStreamNotAvailable:       exit.Unreachable,
	wire.CodeAuthenticationFailure:    exit.NotAllowed,
	wire.CodeLoopbackOnly:             exit.NotAllowed,
	wire.CodeVirtualHostAccessFailure: exit.NotAllowed,
	wire.CodeAccessRefused:            exit.NotAllowed,
	wire.CodePreconditionFailed:       exit.Conflict,
}

// StreamProblem says what to do about an error of the stream protocol.
func StreamProblem(err error, addr, stream string) error {
	var p *exit.Problem
	if errors.As(err, &p) {
		return err // it is said already
	}
	var closed *client.ClosedError
	code := client.Code(err)
	if errors.As(err, &closed) {
		code = closed.Code
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, client.ErrStreamReplaced):
		return exit.Fail(exit.NotFound, "stream %q: %w", stream, err).
			Because("the new stream has other messages under the same offsets").
			Suggest("millrace consume " + screen.ShellWord(stream) + " --offset first -f    read the new stream")
	case code == wire.CodeStreamDoesNotExist:
		return exit.Fail(exit.NotFound, "there is no stream %q: %w", stream, err).Suggest("millrace stream create "+screen.ShellWord(stream), "millrace stream list")
	case code == wire.CodeAuthenticationFailure:
		return exit.Fail(exit.NotAllowed, "%s does not accept user or password: %w", addr, err).Suggest("--user NAME --password-file FILE")
	case code == wire.CodeVirtualHostAccessFailure:
		return exit.Fail(exit.NotAllowed, "the virtual host is not there, or not for this user: %w", err).Suggest("--vhost /")
	case codeExits[code] != 0:
		return exit.Fail(codeExits[code], "%w", err)
	case code != 0 || errors.Is(err, client.ErrTooLarge), errors.Is(err, client.ErrName):
		return exit.Fail(exit.Failed, "%w", err)
	case errors.Is(err, client.ErrNoBroker):
		return exit.Fail(exit.Unreachable, "%w", err).Because(silence).Suggest("--stream HOST,HOST      name more nodes", "--timeout 5m            wait longer")
	case errors.Is(err, context.Canceled):
		return err
	}
	if p := Untrusted(addr, err); p != nil {
		return p
	}
	p = exit.Fail(exit.Unreachable, "no answer from %s: %w", addr, err)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, net.ErrClosed) { // a dial out of time closes its socket
		return p.Because(silence).Suggest("--stream HOST:5552      ask another one", "--timeout 1m            wait longer")
	}
	return p.Suggest("millrace dev            start a node here", "--stream HOST:5552      ask another one")
}
