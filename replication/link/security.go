package link

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace/millrace/replication/protocol"
)

// Security supplies a node's credentials: certificates, a secret, or both. The mux asks for
// each new connection, so keys can rotate while old connections stay up.
type Security interface {
	// Certificate returns this node's certificate and the trusted authorities, or nil if
	// nodes use no certificates.
	Certificate() (*tls.Certificate, *x509.CertPool, error)
	// Secrets returns the cluster secrets, if any. The node authenticates with the first
	// and accepts all.
	Secrets() ([][]byte, error)
}

// secretBytesMin is long enough to resist offline guessing.
const secretBytesMin = 32

// ReadSecrets reads a file with one cluster secret on each line, the newest first. It
// returns ErrSecret if other users may read the file or a secret has under 32 bytes. decode
// converts the file's encoding.
func ReadSecrets(path string, decode func(path string, raw []byte) ([]byte, error)) ([][]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("read cluster secret: %w", err)
	}
	if info.Mode().Perm()&^secretPermissions(info) != 0 {
		return nil, fmt.Errorf("%w: %s has permissions %v; only its owner may have access (chmod 600)", ErrSecret, path, info.Mode().Perm())
	}
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read cluster secret: %w", err)
	}
	if b, err = decode(path, b); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSecret, err)
	}
	var secrets [][]byte
	for line := range bytes.Lines(b) {
		s := bytes.TrimSpace(line)
		if len(s) == 0 {
			continue
		}
		if len(s) < secretBytesMin {
			return nil, fmt.Errorf("%w: a secret in %s has %d bytes, it needs %d or more (openssl rand -hex 32)", ErrSecret, path, len(s), secretBytesMin)
		}
		secrets = append(secrets, s)
	}
	if len(secrets) == 0 {
		return nil, fmt.Errorf("%w: %s is empty (openssl rand -hex 32 > FILE)", ErrSecret, path)
	}
	return secrets, nil
}

// secretPermissions returns the permissions that a secret's file may have. Root may share
// its file with the node through a group, which is how Kubernetes mounts a Secret.
func secretPermissions(info fs.FileInfo) fs.FileMode {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid == 0 && os.Geteuid() != 0 {
		return 0o640
	}
	return 0o600
}

// protocolNames are the ALPN names. "knock" is the wire name of a one-shot RPC.
var protocolNames = map[Purpose]string{PurposeRaft: "millrace-raft/1", PurposeLink: "millrace-link/1", PurposeOneShot: "millrace-knock/1"}

// identityScheme begins the URI in a certificate that names cluster and node:
// millrace:///CLUSTER/NODE, both escaped as parts of a path.
const identityScheme = "millrace:///"

func identityURI(cluster string, node protocol.NodeID) *url.URL {
	path := "/" + url.PathEscape(cluster) + "/" + url.PathEscape(string(node))
	plain, _ := url.PathUnescape(path)
	return &url.URL{Scheme: "millrace", Path: plain, RawPath: path}
}

// nodesIn returns the nodes that a certificate names in a cluster, and the other clusters
// that it names.
func nodesIn(cert *x509.Certificate, cluster string) (nodes []protocol.NodeID, others []string) {
	for _, u := range cert.URIs {
		if u.Scheme != "millrace" {
			continue
		}
		c, n, ok := strings.Cut(strings.TrimPrefix(u.EscapedPath(), "/"), "/")
		cu, err1 := url.PathUnescape(c)
		nu, err2 := url.PathUnescape(n)
		switch {
		case !ok || err1 != nil || err2 != nil || cu == "" || nu == "":
		case cu != cluster:
			others = append(others, cu)
		default:
			nodes = append(nodes, protocol.NodeID(nu))
		}
	}
	return nodes, others
}

// verifyPeer checks a certificate chain against the authorities and for the
// cluster and node that it must name; node "" takes any.
func verifyPeer(chain []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage, cluster string, node protocol.NodeID, now time.Time) error {
	if len(chain) == 0 {
		return fmt.Errorf("%w: none was shown", ErrCertificate)
	}
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrCertificate, err)
	}
	nodes, others := nodesIn(chain[0], cluster)
	switch {
	case len(nodes) == 0 && len(others) > 0:
		return fmt.Errorf("certificate is of cluster %q: %w", others[0], ErrCluster)
	case len(nodes) == 0:
		return fmt.Errorf("%w: it names no node (%sCLUSTER/NODE)", ErrCertificate, identityScheme)
	}
	if node == "" || slices.Contains(nodes, node) {
		return nil
	}
	return fmt.Errorf("certificate is of node %q, not %q: %w", nodes[0], node, ErrNode)
}

// tlsConfig configures mutual TLS. Both ends check the other's certificate in the same way.
func (m *Mux) tlsConfig(cert *tls.Certificate, roots *x509.CertPool, names []string, usage x509.ExtKeyUsage, cluster string, peer protocol.NodeID) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{*cert},
		NextProtos:             names,
		ClientAuth:             tls.RequireAnyClientCert, // VerifyConnection checks it
		InsecureSkipVerify:     true,                     // VerifyConnection checks the node id in place of a host name
		SessionTicketsDisabled: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if err := sameProtocol(s); err != nil {
				return err
			}
			return verifyPeer(s.PeerCertificates, roots, usage, cluster, peer, time.Now())
		},
	}
}

var errNoSecurity = errors.New("link: neither a certificate nor a cluster secret is configured")
