package node

import (
	"crypto/x509"
	"errors"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/node/config"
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
		err = errors.Join(err, s.load())
	}
	return err
}

// describeKeys lists the certificates that the node presents. Both arguments may be nil.
func describeKeys(clients *certificates, nodes *peerSecurity) (all []admin.Certificate) {
	if clients != nil {
		all = append(all, clients.status())
	}
	if nodes != nil {
		if pair, _, err := nodes.Certificate(); err == nil && pair != nil {
			all = append(all, certificateOf("nodes", pair.Leaf))
		}
	}
	return all
}

func certificateOf(whom string, leaf *x509.Certificate) admin.Certificate {
	c := admin.Certificate{
		For: whom, Subject: leaf.Subject.String(), Issuer: leaf.Issuer.String(), Hosts: slices.Clone(leaf.DNSNames),
		Begins: leaf.NotBefore.UTC(), Ends: leaf.NotAfter.UTC(),
	}
	for _, ip := range leaf.IPAddresses {
		c.Hosts = append(c.Hosts, ip.String())
	}
	return c
}
