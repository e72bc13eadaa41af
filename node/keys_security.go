package node

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/replication/link"
)

// peerSecurity authenticates nodes to each other by certificates, a shared secret, or both.
type peerSecurity struct {
	cert, key, authorities, secret string // paths; cert and secret may be empty
	log                            hclog.Logger

	mu      sync.Mutex // guards all below
	fault   error      // why the newest files were rejected
	loaded  string     // the fingerprint of the loaded files
	pair    *tls.Certificate
	roots   *x509.CertPool
	chain   []*x509.Certificate // what other nodes need to accept pair
	secrets [][]byte
	trusted int // the number of authorities in roots
}

// newPeerSecurity returns nil for a node without a cluster.
func newPeerSecurity(c config.Config, log hclog.Logger) *peerSecurity {
	if !c.Clustered() {
		return nil
	}
	return &peerSecurity{cert: c.NodeCert, key: c.NodeKey, authorities: c.NodeCA, secret: c.SecretFile, log: log}
}

// Certificate implements link.Security.
func (s *peerSecurity) Certificate() (*tls.Certificate, *x509.CertPool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.refresh()
	return s.pair, s.roots, err
}

// Secrets implements link.Security.
func (s *peerSecurity) Secrets() ([][]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.refresh()
	return s.secrets, err
}

func (s *peerSecurity) ownAuthorities() []*x509.Certificate {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.chain
}

// rejected returns why the files that are on disk now can't be loaded, or nil.
func (s *peerSecurity) rejected() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.refresh(), s.fault)
}

// accepted counts the secrets and authorities in use.
func (s *peerSecurity) accepted() (secrets, authorities int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.secrets) / 2, s.trusted // readSecrets gives each secret in two forms
}

// refresh loads the files if they have changed. It fails only if they were never loaded,
// because a later error may be a half-finished rotation.
func (s *peerSecurity) refresh() error {
	var err error
	if now := s.fingerprint(); now != s.loaded || s.loaded == "" {
		if err = s.load(); err == nil {
			s.loaded = now
			s.warnOfUsage()
		}
	}
	if s.loaded == "" {
		return err
	}
	s.report(err)
	return nil
}

// warnOfUsage points out a certificate that other nodes will refuse. Open links outlive a renewal, so the cluster would
// look healthy until a node restarts. The certificate still loads, because a single node works with it.
func (s *peerSecurity) warnOfUsage() {
	if s.pair == nil {
		return
	}
	usages := s.pair.Leaf.ExtKeyUsage
	unrestricted := len(usages)+len(s.pair.Leaf.UnknownExtKeyUsage) == 0 || slices.Contains(usages, x509.ExtKeyUsageAny)
	hasBoth := slices.Contains(usages, x509.ExtKeyUsageServerAuth) && slices.Contains(usages, x509.ExtKeyUsageClientAuth)
	if !unrestricted && !hasBoth {
		s.log.Warn("the node's certificate lacks an extended key usage, so new connections between nodes will fail", "file", s.cert,
			"remedy", "issue node.tls.cert with both serverAuth and clientAuth before you restart any node")
	}
}

// report logs each problem once, and its end once.
func (s *peerSecurity) report(fault error) {
	switch was := s.fault; {
	case fault != nil && (was == nil || fault.Error() != was.Error()):
		s.log.Error("the nodes' secret or certificates have changed and can't be loaded; the previous ones stay in use", "error", fault)
	case fault == nil && was != nil:
		s.log.Info("the nodes' secret and certificates can be read again")
	}
	s.fault = fault
}

// fingerprint changes when one of the files does.
func (s *peerSecurity) fingerprint() string {
	var b strings.Builder
	for _, path := range []string{s.cert, s.key, s.authorities, s.secret} {
		if info, err := os.Stat(path); path != "" && err == nil {
			fmt.Fprintf(&b, "%s %d %s %s\n", path, info.Size(), info.ModTime().Format(time.RFC3339Nano), info.Mode())
		}
	}
	return b.String()
}

func (s *peerSecurity) load() error {
	var pair *tls.Certificate
	var roots *x509.CertPool
	var secrets [][]byte
	var chain []*x509.Certificate
	trusted := 0
	if s.cert != "" {
		var texts [3][]byte
		for i, f := range []struct{ key, path string }{{"node.tls.cert", s.cert}, {"node.tls.key", s.key}, {"node.tls.ca", s.authorities}} {
			var err error
			if texts[i], err = usertext.ReadPEM(f.path); err != nil {
				return fmt.Errorf("%s: %w", f.key, err)
			}
		}
		both, err := tls.X509KeyPair(texts[0], texts[1])
		if err != nil {
			return fmt.Errorf("node.tls.cert %s with node.tls.key %s: %w", s.cert, s.key, usertext.ExplainKey(texts[1], err))
		}
		if roots, err = link.ParseAuthorities(texts[2]); err != nil {
			return fmt.Errorf("node.tls.ca %s: %w", s.authorities, err)
		}
		pair = &both
		chain = chainOf(texts[0], texts[2])
		trusted = bytes.Count(texts[2], []byte("-----BEGIN CERTIFICATE-----"))
	}
	if s.secret != "" {
		var err error
		if secrets, err = readSecrets(s.secret); err != nil {
			return fmt.Errorf("cluster.secret_file: %w", err)
		}
	}
	s.pair = pair
	s.roots = roots
	s.secrets = secrets
	s.trusted = trusted
	s.chain = chain
	return nil
}

// readSecrets reads the cluster's secrets, and accepts each also with a byte-order mark before it,
// because a node of 0.10 signs that way if its file has the mark. This node signs without the mark,
// which 0.10 accepts too.
func readSecrets(path string) ([][]byte, error) {
	secrets, err := link.ReadSecrets(path, usertext.Decode)
	if err != nil {
		return nil, err
	}
	for _, s := range slices.Clone(secrets) {
		secrets = append(secrets, append([]byte(usertext.ByteOrderMark), s...))
	}
	return secrets, nil
}
