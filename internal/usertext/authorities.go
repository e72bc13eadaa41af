package usertext

import (
	"crypto/x509"
	"fmt"
	"sync"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// Authorities returns the CA certificates in a file, or the public CAs if there is no path.
func Authorities(path string) (*x509.CertPool, error) {
	if path == "" {
		return publicAuthorities(), nil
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

var publicAuthorities = sync.OnceValue(func() *x509.CertPool {
	system, _ := x509.SystemCertPool()
	return orBuiltIn(system)
})

// orBuiltIn falls back to built-in CA certificates, because the container image has no CA bundle.
func orBuiltIn(system *x509.CertPool) *x509.CertPool {
	pool := x509.NewCertPool()
	if system != nil && !system.Equal(pool) {
		return system
	}
	for root := range bundle.Roots() {
		if certificate, err := x509.ParseCertificate(root.Certificate); err == nil {
			pool.AddCertWithConstraint(certificate, root.Constraint)
		}
	}
	return pool
}
