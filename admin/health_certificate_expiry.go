package admin

import (
	"bytes"
	"crypto/x509"
	"slices"
)

// DescribeCertificate describes a certificate. Connections also need the authorities, so it ends with the first of
// them to end. An authority does not count if the list also has its renewal.
func DescribeCertificate(whom string, leaf *x509.Certificate, authorities []*x509.Certificate) Certificate {
	c := Certificate{
		For: whom, Subject: leaf.Subject.String(), Issuer: leaf.Issuer.String(), Hosts: slices.Clone(leaf.DNSNames),
		Begins: leaf.NotBefore.UTC(), Ends: leaf.NotAfter.UTC(),
	}
	for _, ip := range leaf.IPAddresses {
		c.Hosts = append(c.Hosts, ip.String())
	}
	for _, a := range authorities {
		renewed := slices.ContainsFunc(authorities, func(b *x509.Certificate) bool {
			return b.NotAfter.After(a.NotAfter) && bytes.Equal(b.RawSubjectPublicKeyInfo, a.RawSubjectPublicKeyInfo)
		})
		if !renewed && a.NotAfter.Before(c.Ends) {
			c.Begins = a.NotBefore.UTC()
			c.Ends = a.NotAfter.UTC()
			c.LimitedBy = a.Subject.String()
		}
	}
	return c
}

// Ending names the certificate whose end Ends is.
func (c *Certificate) Ending() string {
	if c.LimitedBy != "" {
		return "authority " + c.LimitedBy + " for " + c.For
	}
	return "certificate for " + c.For
}
