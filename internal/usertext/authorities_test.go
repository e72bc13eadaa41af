package usertext

import (
	"crypto/x509"
	"testing"
)

func TestAuthorities_builtInWithoutSystem(t *testing.T) {
	if empty := x509.NewCertPool(); orBuiltIn(empty).Equal(empty) {
		t.Error("a system without authorities trusts no issuer")
	}
}
