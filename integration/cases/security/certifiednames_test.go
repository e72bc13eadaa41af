//go:build cases

package security

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// TestCertifiedNames_distinguished: users that were imported from RabbitMQ log in by
// their distinguished names, and so do those that were made under the other form.
func TestCertifiedNames_distinguished(t *testing.T) {
	t.Parallel()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	ca := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "clients"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	issue := func(c *x509.Certificate) tls.Certificate {
		t.Helper()
		der, err := x509.CreateCertificate(rand.Reader, c, ca, &key.PublicKey, key)
		if err != nil {
			t.Fatal(err)
		}
		return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	}
	authority := filepath.Join(t.TempDir(), "clients.crt")
	if err := os.WriteFile(authority, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issue(ca).Certificate[0]}), 0o600); err != nil {
		t.Fatal(err)
	}
	n := harness.StartSecure(t, "--tls-client-ca", authority, "--tls-login-from", "distinguished_name")
	var (
		cn    = asn1.ObjectIdentifier{2, 5, 4, 3}
		o     = asn1.ObjectIdentifier{2, 5, 4, 10}
		uid   = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 1}
		dc    = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}
		eMail = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}
	)
	for _, row := range []struct {
		user    string
		subject []pkix.AttributeTypeAndValue
	}{
		{"O=client,CN=vm", []pkix.AttributeTypeAndValue{{Type: cn, Value: "vm"}, {Type: o, Value: "client"}}},
		{"EMAILADDRESS=vm@example.org,UID=vm,DC=example,DC=org", []pkix.AttributeTypeAndValue{
			{Type: dc, Value: "org"}, {Type: dc, Value: "example"}, {Type: uid, Value: "vm"}, {Type: eMail, Value: "vm@example.org"},
		}},
		{"CN=old,O=client", []pkix.AttributeTypeAndValue{{Type: cn, Value: "old"}, {Type: o, Value: "client"}}},
	} {
		n.Request("POST", "/api/v1/users", map[string]any{"name": row.user, "tags": []string{}}).Want(t, 201)
		n.Run(t, "permission", "set", row.user, "--read", ".*").Want(0)
		var parts pkix.RDNSequence
		for _, a := range row.subject {
			parts = append(parts, pkix.RelativeDistinguishedNameSET{a})
		}
		raw, err := asn1.Marshal(parts)
		if err != nil {
			t.Fatal(err)
		}
		settings := n.Client(t, "")
		settings.Certificates = []tls.Certificate{issue(&x509.Certificate{
			SerialNumber: big.NewInt(2), RawSubject: raw, NotBefore: ca.NotBefore, NotAfter: ca.NotAfter, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		})}
		conn, err := client.Dial(t.Context(), client.Config{Addr: n.StreamTLS, TLS: settings, External: true})
		if err != nil {
			t.Errorf("%s: %v", row.user, err)
			continue
		}
		conn.Abort()
	}
}
