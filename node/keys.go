package node

import (
	"crypto/x509"
	"errors"
	"net"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/replication/link"
)

// This file holds the certificates and secrets that a node uses.
//
// certificates serves clients and operators, and peerSecurity serves the other nodes. Both
// reload their files when these change, so keys rotate without a restart. If the new files
// can't be loaded, both keep the previous keys and log the problem.

// checkKeys loads all files that a configuration names, and returns every problem.
func checkKeys(c config.Config) error {
	_, err := loadCertificates(c, hclog.NewNullLogger())
	if s := newPeerSecurity(c, hclog.NewNullLogger()); s != nil {
		err = errors.Join(err, s.load(), checkCertifiedCluster(s, c.DataDir))
	}
	return err
}

// checkCertifiedCluster compares a node's certificate with its data directory, if it has both.
func checkCertifiedCluster(s *peerSecurity, dir string) error {
	id, errID := identity.Load(dir)
	pair, _, errPair := s.Certificate()
	if errID != nil || errPair != nil || pair == nil {
		return nil
	}
	cluster, err := link.ClusterIn(pair, id.Node)
	return errors.Join(err, membership.CheckCertified(id, cluster))
}

// describeKeys lists the certificates that the node presents.
func (n *Node) describeKeys() (all []admin.Certificate) {
	if n.certificates != nil {
		c := n.certificates.status()
		at := n.Addresses()
		for _, advertised := range []string{at.AdvertisedTLS, at.KafkaTLSAdvertised} {
			if host, _, err := net.SplitHostPort(advertised); err == nil && n.certificates.current().leaf.VerifyHostname(host) != nil {
				c.MissingHost = host
				break
			}
		}
		all = append(all, c)
	}
	if keys := n.network.keys; keys != nil {
		if pair, _, err := keys.Certificate(); err == nil && pair != nil {
			all = append(all, admin.DescribeCertificate("nodes", pair.Leaf, keys.ownAuthorities()))
		}
	}
	return all
}

// chainOf returns the certificates of a file, and those of the trusted authorities that have signed one of them.
// Both texts have been loaded, so they parse.
func chainOf(certPEM, trustedPEM []byte) []*x509.Certificate {
	chain, _ := link.ParseCertificates(certPEM)
	trusted, _ := link.ParseCertificates(trustedPEM)
	signers := slices.DeleteFunc(trusted, func(a *x509.Certificate) bool {
		return !slices.ContainsFunc(chain, func(c *x509.Certificate) bool { return c.CheckSignatureFrom(a) == nil })
	})
	return append(chain, signers...)
}
