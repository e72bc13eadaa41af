package usertext

import (
	"crypto/x509"
	"fmt"
)

// Authorities returns the CA certificates in a file. Without a path it returns nil, for which
// package tls trusts the public CAs.
func Authorities(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	text, err := ReadPEM(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s has no certificate in PEM", path)
	}
	return pool, nil
}
