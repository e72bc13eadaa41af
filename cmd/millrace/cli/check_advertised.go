package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/wire"
)

func checkAdvertised(t *terminal.Terminal) *cobra.Command {
	var secure bool
	cmd := newCheck(t, "advertised", "can this machine reach the advertised addresses?",
		`A client may connect to any address. The node then sends it to the
advertised.host and advertised.port of the stream's leader. This command dials
the advertised address of every node from this machine, and checks that the
right node answers; behind a load balancer, any node may. It does the same for
the addresses that Kafka's clients are sent to. Critical: an address is
unreachable, or a different node answers there.`,
		"millrace check advertised --addr http://n1.example.com:7080", "on a client's machine", 0, inVHost,
		func(p *checkFlags, cmd *cobra.Command, _ []string, f *checkResult) error {
			var c admin.Cluster
			if err := p.Call(cmd.Context(), "GET", "/api/v1/cluster", nil, &c); err != nil {
				return err
			}
			password, err := p.Login.Password(p.Terminal)
			if err != nil {
				return err
			}
			port := plainPort
			settings := (*tls.Config)(nil)
			if !cmd.Flags().Changed("tls") { // the password must not leave TLS unless the user says so
				secure = strings.HasPrefix(p.Addr, "https://")
			}
			if secure {
				port = securePort
				if settings, err = p.Trust.Settings(); err != nil {
					return err
				}
			}
			reached := make([]error, len(c.Members))
			reachedKafka := make([]error, len(c.Members))
			var all sync.WaitGroup
			for i, m := range c.Members {
				all.Go(func() {
					reached[i] = p.reach(cmd.Context(), m.Addresses[port.key], password, settings)
				})
				if addr := m.Addresses[port.kafkaKey]; addr != "" {
					all.Go(func() { reachedKafka[i] = p.reachKafka(cmd.Context(), addr, password, settings) })
				}
			}
			all.Wait()
			judgeAdvertised(f, port, c.Members, reached)
			judgeKafka(f, port, c.Members, reachedKafka)
			return nil
		})
	cmd.Flags().BoolVar(&secure, "tls", false, "try the addresses for TLS clients instead of the unencrypted ones; the default with an https address")
	return cmd
}

// advertisedPort is one of the two kinds of port that a node advertises, plain or TLS.
type advertisedPort struct {
	key, kafkaKey       string // in admin.Member.Addresses
	advice, kafkaAdvice string
	otherFlag           string // chooses the other kind
}

var (
	plainPort = advertisedPort{
		key: "stream", advice: "see advertised.host and advertised.port, or add --tls if clients use only TLS",
		kafkaKey: "kafka", kafkaAdvice: "see kafka.advertised, and the Kafka port of any load balancer", otherFlag: "--tls",
	}
	securePort = advertisedPort{
		key: "stream_tls", advice: "see advertised.tls_host and advertised.tls_port, or add --tls=false if clients use no TLS",
		kafkaKey: "kafka_tls", kafkaAdvice: "see kafka.tls.advertised, and the Kafka port of any load balancer", otherFlag: "--tls=false",
	}
)

// reach connects like a client and checks that the node at addr advertises addr.
func (p *checkFlags) reach(ctx context.Context, addr, password string, settings *tls.Config) error {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("%q is not an address: %w", addr, err)
	}
	ctx, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	if _, err := net.DefaultResolver.LookupHost(ctx, host); err != nil {
		return fmt.Errorf("%s does not resolve on this machine: %w", host, err)
	}
	conn, err := client.Dial(ctx, client.Config{Addr: addr, User: p.Login.User, Password: password, VirtualHost: p.vhost, Name: "millrace check", Timeout: p.Timeout, TLS: settings})
	var closed *client.ClosedError
	switch code := client.Code(err); {
	case err == nil:
	case code != 0 && code != wire.CodeOK, errors.As(err, &closed):
		return nil // a broker answers there, though it does not let this user in
	default:
		return err
	}
	defer conn.Close()
	if own := conn.Server.AdvertisedAddr; own != addr {
		return fmt.Errorf("another node answers there, which calls itself %s", own)
	}
	return nil
}

// judgeAdvertised reports the addresses that clients on this machine can't use.
func judgeAdvertised(f *checkResult, port advertisedPort, members []admin.Member, reached []error) {
	good := 0
	users := map[string]int{}
	for _, m := range members {
		users[m.Addresses[port.key]]++
	}
	for i, m := range members {
		switch addr := m.Addresses[port.key]; {
		case m.State != admin.StateOf(true) && (reached[i] != nil || users[addr] > 1):
			f.because(checkWarning, "%s is down", m.Node)
		case reached[i] == nil:
			good++
		case addr == "" && port == securePort:
			f.because(checkCritical, "%s advertises no TLS port", m.Node)
		default:
			f.because(checkCritical, "%s tells clients to connect to %s: %v (%s)", m.Node, addr, reached[i], port.advice)
		}
	}
	f.Summary = fmt.Sprintf("reached the advertised address of %s", output.Plural(good, "node"))
	if len(members) > 1 && len(users) == 1 && good > 0 { // a load balancer chose which nodes answered
		f.Summary = fmt.Sprintf("%s answers, which all %d nodes tell clients", members[0].Addresses[port.key], len(members))
	}
	f.measurement("nodes", float64(len(members)))
	f.measurement("nodes_reached", float64(good))
}
