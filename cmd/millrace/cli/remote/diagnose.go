package remote

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// A portKind holds what the advice after a failed connection needs to know about a port.
type portKind struct {
	name   string
	number string // the default
	useTLS string // how to turn TLS on
}

var (
	streamKind = portKind{"stream port", streamPort, "--tls"}
	httpKind   = portKind{"HTTP port", httpPort, "--addr https://HOST:PORT"}
)

// timeoutReason explains a request that timed out instead of being refused.
const timeoutReason = "the node or its machine hangs, or too few nodes of its cluster are up: see its log"

// unavailableReason explains a node that accepts a client and then drops it. The protocol does not carry the cause.
const unavailableReason = "the node answers, but can't serve the stream: it may have lost quorum, a segment may be corrupt, " +
	"or tiered messages may be missing from the bucket"

// diagnose explains why addr did not answer. addr is a URL, HOST:PORT, or a list of them. secure
// says whether the command used TLS.
func (k portKind) diagnose(addr string, secure bool, err error) *terminal.Problem {
	p := terminal.Fail(terminal.Unreachable, "no answer from %s: %w", addr, err)
	others := "--addr HOST,HOST    name other nodes of the cluster"
	rightPort := fmt.Sprintf("--addr HOST:PORT    with the node's %s, by default %s", k.name, k.number)
	hostPort := strings.TrimPrefix(strings.TrimPrefix(addr, "http://"), "https://")
	_, unresolved := errors.AsType[*net.DNSError](err)
	op, _ := errors.AsType[*net.OpError](err)
	switch refused := errors.Is(err, syscall.ECONNREFUSED); {
	case unresolved:
		return p.Because("the host name can't be resolved").Suggest("--addr HOST    check the spelling, or use an IP address")
	case refused && hostPort == "localhost:"+k.number && serviceInstalled():
		return p.Because("this machine's millrace service is stopped, is starting, or listens elsewhere").
			Suggest("systemctl status millrace    see its state and log", "sudo systemctl start millrace", "--addr HOST    use a node elsewhere")
	case refused && hostPort == "localhost:"+k.number:
		return p.Because("no node listens on this machine's default port").Suggest("millrace dev    start a node here", "--addr HOST    use a node elsewhere")
	case refused:
		return p.Because("nothing listens there: the node is down, or the port is wrong").Suggest(others, rightPort)
	case op != nil && op.Op == "dial":
		return p.Because("the machine is down, or the network or a firewall blocks the port").Suggest(others)
	}
	if !strings.ContainsAny(hostPort, ",/") {
		switch speaks := sniff(hostPort); {
		case speaks == speaksTLS && !secure:
			return k.needsTLS(p)
		case speaks == hangsUp && secure:
			return p.Because("this port hangs up on a handshake: it does not speak TLS, or the node is at a limit").
				Suggest("--addr HOST:PORT    with the node's TLS port", "without --tls, --ca or https://, if nobody else can listen")
		case speaks == speaksHTTP && k == streamKind:
			return p.Because("this port speaks HTTP, not the stream protocol").Suggest(rightPort)
		}
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, net.ErrClosed) { // a dial that times out closes its socket
		return p.Because(timeoutReason).Suggest(others, "--timeout 1m    wait longer")
	}
	return p.Because("the connection broke: the node has stopped or is at a limit, or this is not its "+k.name).Suggest(rightPort, others)
}

// unitFolders are where the packages and operators put the systemd unit.
var unitFolders = []string{"/etc/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system"}

// serviceInstalled reports whether this machine runs its node as a service. A dev node would take
// that node's ports.
func serviceInstalled() bool {
	return slices.ContainsFunc(unitFolders, func(folder string) bool {
		_, err := os.Stat(folder + "/millrace.service")
		return err == nil
	})
}

func (k portKind) needsTLS(p *terminal.Problem) *terminal.Problem {
	return p.Because("this port speaks TLS").Suggest(k.useTLS + "    and --ca FILE if the system does not trust its certificate")
}

// sniffTimeout bounds the delay of an error message.
const sniffTimeout = time.Second

// A tlsProbeResult is what a port does when it gets a TLS handshake.
type tlsProbeResult int

const (
	unclear tlsProbeResult = iota
	speaksTLS
	speaksHTTP
	hangsUp
)

// sniff starts a TLS handshake to learn what a port speaks. It sends no credentials.
func sniff(hostPort string) tlsProbeResult {
	// With an empty pool, the handshake ends at the server's certificate.
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: sniffTimeout}, "tcp", hostPort, &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()})
	if err == nil {
		conn.Close()
	}
	_, isTLS := errors.AsType[*tls.CertificateVerificationError](err)
	plain, _ := errors.AsType[tls.RecordHeaderError](err)
	switch {
	case isTLS:
		return speaksTLS
	case string(plain.RecordHeader[:]) == "HTTP/":
		return speaksHTTP
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return hangsUp
	}
	return unclear
}
