package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/replication/link"
	"github.com/millrace/millrace/replication/protocol"
)

// The files of an authority, as init-ca creates them.
const (
	caCertFile = "ca.crt"
	caKeyFile  = "ca.key"
)

const day = 24 * time.Hour

func certCommand(t *terminal.Terminal) *cobra.Command {
	cmd := command.Group("cert", "create and check TLS certificates for nodes, servers and clients",
		command.Examples(
			"millrace cert init-ca prod --out ca", "an authority for cluster prod: ca/ca.crt and ca/ca.key",
			"millrace cert issue n1 --ca ca --out n1", "n1/n1.crt and n1/n1.key, for node n1 alone",
			"millrace cert server broker.example.com --ca ca --out tls", "for tls.cert and tls.key: what clients and operators see",
			"millrace cert client billing --ca ca --out billing", "lets user billing log in if tls.client_ca is ca/ca.crt",
			"millrace cert check --cert n1/n1.crt --key n1/n1.key --ca ca/ca.crt", "would it work?"),
		certInit(t), certIssue(t), certServer(t), certClient(t), certShow(t), certCheck(t))
	cmd.Long = `Creates and checks certificates. A cluster whose nodes share one secret file
(cluster.secret_file) needs no certificates between its nodes: they speak TLS as well.
But anyone with the secret can pose as any node. A certificate stands for one node
only, even if it is stolen. The certificates that clients and operators see, and those
that clients log in with, are separate ones.

Nodes read these files again when they change. To change the authority, add the new
one's certificate to node.tls.ca on every node, then give each node a certificate of
the new one, then remove the old authority. The lines of the secret file change in the
same way: the new secret comes second, then first, then alone.`
	return cmd
}

func certInit(t *terminal.Terminal) *cobra.Command {
	var out, format string
	var days int
	cmd := &cobra.Command{
		Use: "init-ca CLUSTER", Short: "create a certificate authority (CA) for one cluster", Args: command.Arguments(1, 1),
		Long: `Creates your own certificate authority. Every node needs its certificate (ca.crt). Only
cert issue, server and client need its key (ca.key), so keep that away from the nodes.
CLUSTER becomes the id of the cluster that is founded with such certificates.`,
		Example: command.Examples("millrace cert init-ca prod --out ca", "ca/ca.crt, ca/ca.key"),
	}
	cmd.Flags().StringVar(&out, "out", ".", "folder for the files")
	cmd.Flags().IntVar(&days, "days", 3650, "how long it is valid")
	command.AddFormat(cmd, &format)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		a, err := link.NewAuthority(args[0], time.Now(), time.Duration(days)*day)
		if err != nil {
			return terminal.Usage("%w", err)
		}
		cert := filepath.Join(out, caCertFile)
		key := filepath.Join(out, caKeyFile)
		if err := writePair(cert, key, a.CertPEM, a.KeyPEM); err != nil {
			return err
		}
		return output.Printf(t.Out, format, map[string]string{"cluster": args[0], "certificate": cert, "key": key},
			"authority of cluster %s: %s for every node, %s only for issuing certificates\n", args[0], cert, key)
	}
	return cmd
}

func certIssue(t *terminal.Terminal) *cobra.Command {
	var o issueFlags
	var clusterID string
	var hosts []string
	cmd := &cobra.Command{
		Use: "issue NODE", Short: "create the certificate of one node", Args: command.Arguments(1, 1),
		Example: command.Examples("millrace cert issue n1 --ca ca --out n1 --host n1.example.com", "for node.tls.cert and node.tls.key of n1"),
	}
	o.addFlags(cmd)
	cmd.Flags().StringVar(&clusterID, "cluster", "", "id of the cluster (default: the authority's)")
	cmd.Flags().StringSliceVar(&hosts, "host", nil, "names and addresses of the machine")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		cert, key, err := o.write(args[0], func(a *link.Authority, now time.Time, valid time.Duration) (link.Pair, error) {
			clusterID = cmp.Or(clusterID, a.Cluster())
			return a.Issue(clusterID, protocol.NodeID(args[0]), hosts, now, valid)
		})
		if err != nil {
			return err
		}
		answer := map[string]string{"cluster": clusterID, "node": args[0], "certificate": cert, "key": key}
		return output.Printf(t.Out, o.format, answer, "node %s of cluster %s: %s\n",
			args[0], clusterID, shell.Words("--node-tls-cert", cert, "--node-tls-key", key, "--node-tls-ca", filepath.Join(o.ca, caCertFile)))
	}
	return cmd
}

func certServer(t *terminal.Terminal) *cobra.Command {
	var o issueFlags
	cmd := &cobra.Command{
		Use: "server HOST [HOST…]", Short: "create a server certificate for the stream and HTTP ports", Args: command.Arguments(1, 100),
		Long: `Creates the certificate that a node shows to stream clients and on the HTTP API. Name
every HOST, by name or address, by which clients call the node. If you replace the files,
a running node takes the new certificate without a restart.`,
		Example: command.Examples(
			"millrace cert server localhost 127.0.0.1 ::1 --ca ca --out tls", "to try it on this machine",
			"millrace server --tls-cert tls/localhost.crt --tls-key tls/localhost.key", "streams over TLS on 5551"),
	}
	o.addFlags(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		return o.issue(t, args[0], "server", "--tls-", func(a *link.Authority, now time.Time, valid time.Duration) (link.Pair, error) {
			return a.IssueServer(args, now, valid)
		})
	}
	return cmd
}

func certClient(t *terminal.Terminal) *cobra.Command {
	var o issueFlags
	cmd := &cobra.Command{
		Use: "client USER", Short: "create a client certificate that a user logs in with", Args: command.Arguments(1, 1),
		Long: `Creates a certificate that names a user. A client with it can log in as that user without
a password (EXTERNAL), if the node's tls.client_ca is this authority.`,
		Example: command.Examples("millrace cert client billing --ca ca --out billing", "billing/billing.crt and .key",
			"millrace consume orders --ca ca/ca.crt --cert billing/billing.crt --key billing/billing.key", "log in with it"),
	}
	o.addFlags(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		return o.issue(t, args[0], "client", "--", func(a *link.Authority, now time.Time, valid time.Duration) (link.Pair, error) {
			return a.IssueClient(args[0], now, valid)
		})
	}
	return cmd
}

// filesOf returns the paths of a certificate and its key. No name can lead out of folder.
func filesOf(folder, name string) (cert, key string) {
	file := filepath.Join(folder, strings.NewReplacer("/", "_", `\`, "_", ":", "_", "*", "_").Replace(name)+".")
	return file + "crt", file + "key"
}

// issueFlags holds the flags of the commands that issue certificates.
type issueFlags struct {
	ca, out, format string
	days            int
}

func (o *issueFlags) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.ca, "ca", ".", "folder with ca.crt and ca.key")
	cmd.Flags().StringVar(&o.out, "out", ".", "folder for the files")
	cmd.Flags().IntVar(&o.days, "days", 365, "how long it is valid")
	command.AddFormat(cmd, &o.format)
}

// A signer makes one kind of certificate.
type signer func(a *link.Authority, now time.Time, valid time.Duration) (link.Pair, error)

// write signs a certificate, saves it with its key, and returns the two paths.
func (o *issueFlags) write(name string, sign signer) (cert, key string, err error) {
	a, err := readAuthority(o.ca)
	if err != nil {
		return "", "", err
	}
	pair, err := sign(a, time.Now(), time.Duration(o.days)*day)
	if err != nil {
		return "", "", terminal.Usage("%w", err)
	}
	cert, key = filesOf(o.out, name)
	return cert, key, writePair(cert, key, pair.CertPEM, pair.KeyPEM)
}

// issue writes a server or client certificate. The flags that take its files begin with flagPrefix.
func (o *issueFlags) issue(t *terminal.Terminal, name, kind, flagPrefix string, sign signer) error {
	cert, key, err := o.write(name, sign)
	if err != nil {
		return err
	}
	return output.Printf(t.Out, o.format, map[string]string{kind: name, "certificate": cert, "key": key},
		"%s %s: %s; the other side verifies it with %s\n", kind, name, shell.Words(flagPrefix+"cert", cert, flagPrefix+"key", key), filepath.Join(o.ca, caCertFile))
}

func readAuthority(dir string) (*link.Authority, error) {
	cert, err := usertext.ReadPEM(filepath.Join(dir, caCertFile))
	if err != nil {
		return nil, noAuthority(err)
	}
	key, err := usertext.ReadPEM(filepath.Join(dir, caKeyFile))
	if err != nil {
		return nil, noAuthority(err)
	}
	a, err := link.ParseAuthority(cert, key)
	if err != nil {
		return nil, terminal.Fail(terminal.Failed, "%w", usertext.ExplainKey(key, err))
	}
	return a, nil
}

func noAuthority(err error) error {
	p := terminal.Explain(err)
	return p.Suggest("millrace cert init-ca CLUSTER --out DIR    make one", "--ca DIR    its folder")
}

func certShow(t *terminal.Terminal) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "show FILE", Short: "show a certificate's details", Args: command.Arguments(1, 1),
		Example: command.Examples("millrace cert show n1/n1.crt", ""),
	}
	command.AddFormat(cmd, &format)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		text, err := usertext.ReadPEM(args[0])
		if err != nil {
			return err
		}
		v, err := link.Show(text)
		if err != nil {
			return terminal.Fail(terminal.Failed, "%s: %w", args[0], err)
		}
		return output.PrintOne(t.Out, format, v, func(w io.Writer) error {
			kind := "server or client"
			switch {
			case v.Authority:
				kind = "authority"
			case len(v.Identities) > 0:
				kind = "node"
			}
			_, err := terminal.Fprintf(w, "Kind        %s\nSubject     %s\nIssuer      %s\nIdentity    %s\nHosts       %s\nValid       %s to %s\nSHA-256     %s\n",
				kind, v.Subject, v.Issuer, cmp.Or(strings.Join(v.Identities, ", "), "-"), cmp.Or(strings.Join(v.Hosts, ", "), "-"),
				v.NotBefore.UTC().Format(time.DateTime), v.NotAfter.UTC().Format(time.DateTime), v.Fingerprint)
			return err
		})
	}
	return cmd
}

// certCheckResult is the result of cert check.
type certCheckResult struct {
	Good     bool     `json:"good"`
	Problems []string `json:"problems"`
	Warnings []string `json:"warnings"`
}

func certCheck(t *terminal.Terminal) *cobra.Command {
	var cert, key, ca, clusterID, node, format string
	cmd := &cobra.Command{
		Use: "check", Short: "check that a node can use a certificate", Args: command.Arguments(0, 0),
		Example: command.Examples("millrace cert check --cert n1.crt --key n1.key --ca ca.crt", "exit 1: unusable; exit 8: expires soon"),
	}
	cmd.Flags().StringVar(&cert, "cert", "", "file with the node's certificate (required)")
	cmd.Flags().StringVar(&key, "key", "", "file with its key (required)")
	cmd.Flags().StringVar(&ca, "ca", "", "file with the CA certificates (required)")
	cmd.Flags().StringVar(&clusterID, "cluster", "", "the cluster that it must name (default: the one that it names)")
	cmd.Flags().StringVar(&node, "node", "", "the node that it must name (default: any)")
	command.AddFormat(cmd, &format)
	cmd.RunE = func(*cobra.Command, []string) error {
		var pair link.Pair
		var authorities []byte
		for _, f := range []struct {
			flag, path string
			into       *[]byte
		}{{"cert", cert, &pair.CertPEM}, {"key", key, &pair.KeyPEM}, {"ca", ca, &authorities}} {
			if f.path == "" {
				return terminal.Usage("--%s is needed", f.flag)
			}
			text, err := usertext.ReadPEM(f.path)
			if err != nil {
				return err
			}
			*f.into = text
		}
		if clusterID == "" {
			clusterID = link.ClusterOf(pair.CertPEM)
		}
		v := certCheckResult{Problems: []string{}, Warnings: []string{}}
		problems, warnings := link.Check(pair, authorities, clusterID, protocol.NodeID(node), time.Now())
		for _, err := range problems {
			v.Problems = append(v.Problems, err.Error())
		}
		for _, err := range warnings {
			v.Warnings = append(v.Warnings, err.Error())
		}
		v.Good = len(problems) == 0
		if err := output.PrintOne(t.Out, format, v, func(w io.Writer) error { return showCertCheck(w, v) }); err != nil {
			return err
		}
		switch {
		case !v.Good:
			return terminal.Fail(terminal.Failed, "a node could not work with it: %s", strings.Join(v.Problems, "; "))
		case len(v.Warnings) > 0:
			return terminal.Fail(terminal.Degraded, "it works, but not for long: %s", strings.Join(v.Warnings, "; "))
		}
		return nil
	}
	return cmd
}

func showCertCheck(w io.Writer, v certCheckResult) error {
	if v.Good && len(v.Warnings) == 0 {
		_, err := fmt.Fprintln(w, "good")
		return err
	}
	return nil // the caller's error lists the details
}

// writePair writes a certificate and its key, and never overwrites a file. Only the owner can read
// the key.
func writePair(certPath, keyPath string, cert, key []byte) error {
	if err := os.MkdirAll(filepath.Dir(certPath), 0o755); err != nil {
		return err
	}
	for _, f := range []struct {
		path string
		mode os.FileMode
		text []byte
	}{{keyPath, 0o600, key}, {certPath, 0o644, cert}} {
		file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, f.mode)
		if errors.Is(err, fs.ErrExist) {
			return terminal.Fail(terminal.Conflict, "%s already exists", f.path).Suggest("--out ELSEWHERE", "move the file away, if it is not needed")
		}
		if err != nil {
			return err
		}
		if _, err := file.Write(f.text); err != nil {
			return errors.Join(err, file.Close())
		}
		if err := errors.Join(file.Sync(), file.Close()); err != nil {
			return err
		}
	}
	return nil
}
