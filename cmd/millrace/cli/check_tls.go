package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// checkWarning is the exit code for a warning.
const checkWarning = 1

func checkTLS(t *terminal.Terminal) *cobra.Command {
	var l apiCall
	var warning, critical time.Duration
	cmd := &cobra.Command{
		Use: "tls [HOST:PORT]", Short: "are the certificates good, and for how long?", Args: command.Arguments(0, 1),
		Long: `Says how long the certificates of a node are valid. With HOST:PORT the command connects
there as a client does, and checks the certificate with --ca. Without HOST:PORT it asks
the node about its certificates for clients and for other nodes. An authority that ends
sooner counts too. Exit 0: all are valid; 1: one expires within --warning, or lacks the
advertised host; 2: one expires within --critical, can't be trusted, or was
replaced by a file that can't be read; 3: unknown.`,
		Example: command.Examples(
			"millrace check tls", "the node's own, by its HTTP API",
			"millrace check tls broker.example.com:5551 --ca ca/ca.crt", "as clients see it"),
	}
	l.addFlags(cmd, t)
	cmd.Flags().DurationVar(&warning, "warning", 30*day, "warn if a certificate expires within this time")
	cmd.Flags().DurationVar(&critical, "critical", 7*day, "critical if a certificate expires within this time")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		list, err := l.certificates(cmd.Context(), args)
		if err != nil {
			return err
		}
		code, findings, remedies := judgeCertificates(list, time.Now(), warning, critical)
		out := output.NewListing(output.Left("FOR"), output.Left("SUBJECT"), output.Left("HOSTS"), output.Left("ENDS"), output.Right("LEFT"))
		for _, c := range list {
			out.Add(c, c.For, c.Subject, cmp.Or(strings.Join(c.Hosts, " "), "-"), c.Ends.Format(time.DateTime), daysLeft(c.Ends, time.Now()))
		}
		if err := out.Print(t.Out, l.format); err != nil {
			return err
		}
		if code != 0 {
			return terminal.Fail(code, "%s", strings.Join(findings, "; ")).Suggest(remedies...)
		}
		return nil
	}
	return cmd
}

// certificates returns the certificate served at the address in at. Without an address it asks the
// node for all of its certificates.
func (l *apiCall) certificates(ctx context.Context, at []string) ([]admin.Certificate, error) {
	if len(at) == 1 {
		return l.servedCertificate(ctx, at[0])
	}
	var status admin.Status
	if err := l.Call(ctx, "GET", "/api/v1/status", nil, &status); err != nil {
		return nil, unknown(err)
	}
	if len(status.Certificates) == 0 {
		return nil, terminal.Fail(checkUnknown, "%s shows no certificate", l.Addr).Suggest("millrace server --tls-cert FILE --tls-key FILE")
	}
	return status.Certificates, nil
}

// servedCertificate returns the certificate that the server at addr presents.
func (l *apiCall) servedCertificate(ctx context.Context, addr string) ([]admin.Certificate, error) {
	settings, err := l.Trust.Settings()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	conn, err := (&tls.Dialer{Config: settings}).DialContext(ctx, "tcp", addr)
	if err != nil {
		if p := remote.Untrusted(addr, err); p != nil {
			p.Code = checkCritical
			return nil, p
		}
		return nil, unknown(terminal.Fail(terminal.Unreachable, "no answer from %s: %w", addr, err))
	}
	defer conn.Close()
	state := conn.(*tls.Conn).ConnectionState()
	chains := slices.Concat(state.PeerCertificates, slices.Concat(state.VerifiedChains...))
	return []admin.Certificate{admin.DescribeCertificate("clients", state.PeerCertificates[0], chains)}, nil
}

// judgeCertificates gives the exit code, its reasons, and what to do about them.
func judgeCertificates(list []admin.Certificate, now time.Time, warning, critical time.Duration) (code int, findings, remedies []string) {
	for _, c := range list {
		left := c.Ends.Sub(now)
		switch {
		case left <= 0:
			code = checkCritical
			findings = append(findings, fmt.Sprintf("the %s expired on %s", c.Ending(), c.Ends.Format(time.DateTime)))
			remedies = append(remedies, renewal(c)...)
		case left < critical, left < warning:
			if left < critical {
				code = checkCritical
			}
			code = max(code, checkWarning)
			findings = append(findings, fmt.Sprintf("the %s ends in %s", c.Ending(), daysLeft(c.Ends, now)))
			remedies = append(remedies, renewal(c)...)
		}
		if c.MissingHost != "" {
			code = max(code, checkWarning)
			findings = append(findings, "the certificate for clients does not cover the advertised host "+c.MissingHost)
			remedies = append(remedies, newServerCertificate)
		}
		if c.Error != "" {
			code = checkCritical
			findings = append(findings, fmt.Sprintf("the certificate for %s was replaced by a file that can't be loaded: %s", c.For, c.Error))
			remedies = append(remedies, "fix that file; a running node reloads it")
		}
	}
	return code, findings, slices.Compact(remedies)
}

const newServerCertificate = "millrace cert server HOST --ca DIR --out DIR    make a new one; a running node reloads the files"

// renewal says how to renew what ends first. A new certificate from an expiring authority would end just as soon.
func renewal(c admin.Certificate) []string {
	newAuthority := "millrace cert init-ca CLUSTER --out DIR    make a new authority for " + c.For + ", unless its owner renews it"
	const replace = ", reissue the certificates that the old one has signed, and remove the old one"
	switch {
	case c.LimitedBy != "" && c.For == "nodes":
		return []string{newAuthority, "then add it to node.tls.ca on every node" + replace}
	case c.LimitedBy != "":
		return []string{newAuthority, "then add it wherever the old one is trusted (clients, tls.client_ca)" + replace}
	case c.For == "nodes":
		return []string{"millrace cert issue NODE --ca DIR --out DIR    make a new one; a running node reloads the files"}
	}
	return []string{newServerCertificate}
}

func daysLeft(ends, now time.Time) string {
	left := ends.Sub(now)
	if left > 0 && left < 2*day {
		return left.Round(time.Minute).String()
	}
	return fmt.Sprintf("%d days", int(left/day))
}
