package link

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace/millrace/replication/protocol"
)

// Authority is a small certificate authority for clusters that have none. Any other
// authority works too, if its certificates carry the URI millrace:///CLUSTER/NODE.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	// Every node needs CertPEM. Only the issuer needs KeyPEM.
	CertPEM, KeyPEM []byte
}

// Pair is a certificate with its key, as PEM.
type Pair struct {
	CertPEM, KeyPEM []byte
}

// clockSlack backdates certificates, so that a node whose clock is behind accepts them.
const clockSlack = time.Hour

// NewAuthority creates an authority for a cluster.
func NewAuthority(cluster string, now time.Time, valid time.Duration) (*Authority, error) {
	if cluster == "" || len(cluster) > nameBytesMax {
		return nil, fmt.Errorf("%w: cluster id must have 1 to %d bytes", ErrAuthority, nameBytesMax)
	}
	t := &x509.Certificate{
		Subject:               pkix.Name{CommonName: authorityName + cluster, Organization: []string{"Millrace"}},
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		NotBefore:             now.Add(-clockSlack), NotAfter: now.Add(valid),
	}
	pair, err := sign(t, nil, nil)
	if err != nil {
		return nil, err
	}
	return ParseAuthority(pair.CertPEM, pair.KeyPEM)
}

// ParseAuthority reads what NewAuthority made.
func ParseAuthority(certPEM, keyPEM []byte) (*Authority, error) {
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("%w: authority: %w", ErrAuthority, err)
	}
	key, is := pair.PrivateKey.(*ecdsa.PrivateKey)
	if !is || !pair.Leaf.IsCA {
		return nil, fmt.Errorf("%w: not an authority created by init-ca", ErrAuthority)
	}
	return &Authority{cert: pair.Leaf, key: key, CertPEM: certPEM, KeyPEM: keyPEM}, nil
}

// Issue creates a node's certificate. Clients and operators verify it by hosts, a list of
// names and addresses. Other nodes verify it by the node's id.
func (a *Authority) Issue(cluster string, node protocol.NodeID, hosts []string, now time.Time, valid time.Duration) (Pair, error) {
	if node == "" || len(node) > nameBytesMax || cluster == "" || len(cluster) > nameBytesMax {
		return Pair{}, fmt.Errorf("%w: cluster and node must have 1 to %d bytes", ErrAuthority, nameBytesMax)
	}
	until, err := a.until(now, valid)
	if err != nil {
		return Pair{}, err
	}
	t := &x509.Certificate{
		Subject:     pkix.Name{CommonName: string(node), Organization: []string{"Millrace"}},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		URIs:        []*url.URL{identityURI(cluster, node)},
		NotBefore:   now.Add(-clockSlack), NotAfter: until,
	}
	setHosts(t, hosts)
	return sign(t, a.cert, a.key)
}

// IssueServer creates a certificate for the client and operator ports of the given hosts.
// It is not valid between nodes.
func (a *Authority) IssueServer(hosts []string, now time.Time, valid time.Duration) (Pair, error) {
	if len(hosts) == 0 {
		return Pair{}, fmt.Errorf("%w: a server's certificate needs at least one host", ErrAuthority)
	}
	return a.issueOther(hosts[0], hosts, x509.ExtKeyUsageServerAuth, now, valid)
}

// IssueClient creates a certificate with which a user can log in to a broker that trusts
// the authority.
func (a *Authority) IssueClient(user string, now time.Time, valid time.Duration) (Pair, error) {
	return a.issueOther(user, nil, x509.ExtKeyUsageClientAuth, now, valid)
}

// commonNameMax bounds a common name, in characters (RFC 5280).
const commonNameMax = 64

func (a *Authority) issueOther(name string, hosts []string, usage x509.ExtKeyUsage, now time.Time, valid time.Duration) (Pair, error) {
	if n := utf8.RuneCountInString(name); n == 0 || n > commonNameMax {
		return Pair{}, fmt.Errorf("%w: name %q must have 1 to %d characters", ErrAuthority, name, commonNameMax)
	}
	until, err := a.until(now, valid)
	if err != nil {
		return Pair{}, err
	}
	t := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{usage},
		NotBefore:   now.Add(-clockSlack), NotAfter: until,
	}
	setHosts(t, hosts)
	return sign(t, a.cert, a.key)
}

// until returns when a new certificate expires, at the latest with its authority.
func (a *Authority) until(now time.Time, valid time.Duration) (time.Time, error) {
	until := now.Add(valid)
	if until.After(a.cert.NotAfter) {
		until = a.cert.NotAfter
	}
	if !until.After(now) {
		return until, fmt.Errorf("%w: the authority ended on %s; make a new one (cert init-ca)", ErrAuthority, a.cert.NotAfter.UTC().Format(time.DateOnly))
	}
	return until, nil
}

func setHosts(t *x509.Certificate, hosts []string) {
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
}

// sign generates a key and a certificate for it. Without a parent, the certificate is
// self-signed.
func sign(t, parent *x509.Certificate, by *ecdsa.PrivateKey) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	if parent == nil {
		parent = t
		by = key
	}
	if t.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return Pair{}, err
	}
	der, err := x509.CreateCertificate(rand.Reader, t, parent, &key.PublicKey, by)
	if err != nil {
		return Pair{}, fmt.Errorf("%w: %w", ErrAuthority, err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, err
	}
	return Pair{
		CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		KeyPEM:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}),
	}, nil
}

// CertificateView is what a certificate says, for people and scripts.
type CertificateView struct {
	Subject     string    `json:"subject"`
	Issuer      string    `json:"issuer"`
	Authority   bool      `json:"authority"`
	Identities  []string  `json:"identities,omitempty"` // millrace:///CLUSTER/NODE
	Hosts       []string  `json:"hosts,omitempty"`
	NotBefore   time.Time `json:"not_before"`
	NotAfter    time.Time `json:"not_after"`
	Fingerprint string    `json:"fingerprint"` // SHA-256
}

// Show describes the first certificate in a PEM file.
func Show(certPEM []byte) (CertificateView, error) {
	certs, err := ParseCertificates(certPEM)
	if err != nil {
		return CertificateView{}, err
	}
	c := certs[0]
	sum := sha256.Sum256(c.Raw)
	v := CertificateView{
		Subject: c.Subject.String(), Issuer: c.Issuer.String(), Authority: c.IsCA, Hosts: c.DNSNames,
		NotBefore: c.NotBefore, NotAfter: c.NotAfter, Fingerprint: hex.EncodeToString(sum[:]),
	}
	for _, u := range c.URIs {
		v.Identities = append(v.Identities, u.String())
	}
	for _, ip := range c.IPAddresses {
		v.Hosts = append(v.Hosts, ip.String())
	}
	return v, nil
}

// soon is how long before a certificate expires Check starts to warn.
const soon = 30 * 24 * time.Hour

// Check lists the problems that would keep a node from using a certificate, its key and the
// authorities. It warns if the certificate expires soon.
func Check(p Pair, authorities []byte, cluster string, node protocol.NodeID, now time.Time) (problems, warnings []error) {
	roots, err := ParseAuthorities(authorities)
	if err != nil {
		problems = append(problems, err)
	}
	certs, err := ParseCertificates(p.CertPEM)
	if err != nil {
		return append(problems, err), nil
	}
	if _, err := tls.X509KeyPair(p.CertPEM, p.KeyPEM); err != nil {
		problems = append(problems, fmt.Errorf("%w: key: %w", ErrAuthority, err))
	}
	if roots != nil {
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			if err := verifyPeer(certs, roots, usage, cluster, node, now); err != nil {
				problems = append(problems, err)
				break // the second usage would usually repeat the error
			}
		}
	}
	if left := certs[0].NotAfter.Sub(now); left > 0 && left < soon {
		warnings = append(warnings, fmt.Errorf("%w: it ends in %d days; issue a new one (cert issue), nodes take it without a restart",
			ErrAuthority, int(left/(24*time.Hour))))
	}
	return problems, warnings
}

// ParseAuthorities reads the certificates of the trusted authorities. There are several
// during a rotation.
func ParseAuthorities(authorities []byte) (*x509.CertPool, error) {
	certs, err := ParseCertificates(authorities)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, c := range certs {
		if !c.IsCA {
			return nil, fmt.Errorf("%w: %s is not an authority", ErrAuthority, c.Subject)
		}
		pool.AddCert(c)
	}
	return pool, nil
}

// ParseCertificates returns all certificates of a PEM text.
func ParseCertificates(text []byte) (certs []*x509.Certificate, err error) {
	for {
		var block *pem.Block
		block, text = pem.Decode(text)
		if block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrAuthority, err)
		}
		certs = append(certs, c)
	}
	if len(certs) == 0 {
		return nil, fmt.Errorf("%w: %w", ErrAuthority, errors.New("no certificate in the file (PEM, BEGIN CERTIFICATE)"))
	}
	return certs, nil
}

// authorityName precedes the cluster in an authority's common name.
const authorityName = "millrace authority "

// Cluster returns the cluster that the authority was made for.
func (a *Authority) Cluster() string {
	return strings.TrimPrefix(a.cert.Subject.CommonName, authorityName)
}

// ClusterOf returns the first cluster that a certificate names, "" if it names
// none.
func ClusterOf(certPEM []byte) string {
	certs, err := ParseCertificates(certPEM)
	if err != nil {
		return ""
	}
	_, clusters := nodesIn(certs[0], "")
	if len(clusters) == 0 {
		return ""
	}
	return clusters[0]
}
