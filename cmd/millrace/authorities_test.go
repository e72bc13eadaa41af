package main

import (
	"crypto/x509"
	"os"
	"testing"
)

// The container image has no CA file. Go loads the system's authorities only once, so no
// earlier test of this package may use them.
func TestAuthorities_builtInWithoutSystem(t *testing.T) {
	t.Setenv("SSL_CERT_FILE", os.DevNull)
	t.Setenv("SSL_CERT_DIR", t.TempDir())
	if pool, err := x509.SystemCertPool(); err != nil || pool.Equal(x509.NewCertPool()) {
		t.Errorf("a system without authorities trusts no issuer: %v", err)
	}
}
