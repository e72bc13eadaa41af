package logins

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"net"
	"net/url"
	"slices"
	"testing"
)

// subjectOf returns a subject with an attribute in each part, in the order given: pairs
// of type and value.
func subjectOf(t testing.TB, pairs ...any) []byte {
	t.Helper()
	var parts []pkix.RelativeDistinguishedNameSET
	for i := 0; i < len(pairs); i += 2 {
		parts = append(parts, pkix.RelativeDistinguishedNameSET{{Type: pairs[i].(asn1.ObjectIdentifier), Value: pairs[i+1]}})
	}
	raw, err := asn1.Marshal(pkix.RDNSequence(parts))
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

var (
	oidCN    = asn1.ObjectIdentifier{2, 5, 4, 3}
	oidO     = asn1.ObjectIdentifier{2, 5, 4, 10}
	oidUID   = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 1}
	oidDC    = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}
	oidEMail = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}
)

func TestCertifiedUsers(t *testing.T) {
	uri := &url.URL{Scheme: "spiffe", Host: "example", Path: "/ann"}
	certificate := func(pairs ...any) x509.Certificate {
		c := x509.Certificate{RawSubject: subjectOf(t, pairs...)}
		var parts pkix.RDNSequence
		if _, err := asn1.Unmarshal(c.RawSubject, &parts); err != nil {
			t.Fatal(err)
		}
		c.Subject.FillFromRDNSequence(&parts)
		return c
	}
	for _, r := range []struct {
		cert x509.Certificate
		from string
		want []string
	}{
		{certificate(oidCN, "ann", oidO, "Test"), ByCommonName, []string{"ann"}},
		{certificate(oidCN, "Users", oidCN, "ann"), ByCommonName, []string{"Users,ann", "ann"}},
		{x509.Certificate{DNSNames: []string{"ann"}}, ByCommonName, nil},
		{certificate(oidCN, "vm", oidO, "client"), ByDistinguishedName, []string{"O=client,CN=vm", "CN=vm,O=client"}},
		{certificate(oidO, "client", oidCN, "vm"), ByDistinguishedName, []string{"CN=vm,O=client"}},
		{x509.Certificate{Subject: pkix.Name{CommonName: "ann"}}, ByAlternativeName, nil},
		{x509.Certificate{DNSNames: []string{"a.example", "b.example"}, URIs: []*url.URL{uri}}, ByAlternativeName, []string{"a.example"}},
		{x509.Certificate{EmailAddresses: []string{"ann@example"}, URIs: []*url.URL{uri}}, ByAlternativeName, []string{"ann@example"}},
		{x509.Certificate{URIs: []*url.URL{uri}}, ByAlternativeName, []string{"spiffe://example/ann"}},
		{x509.Certificate{IPAddresses: []net.IP{net.IPv4(192, 0, 2, 1)}}, ByAlternativeName, []string{"192.0.2.1"}},
	} {
		if got := certifiedUsers(&r.cert, r.from); !slices.Equal(got, r.want) {
			t.Errorf("%s: %q, want %q", r.from, got, r.want)
		}
	}
}

func TestDistinguishedName(t *testing.T) {
	text := func(tag int, b string) asn1.RawValue { return asn1.RawValue{Tag: tag, Bytes: []byte(b)} }
	for _, r := range []struct {
		subject []byte
		want    string
	}{
		{subjectOf(t, oidDC, "org", oidDC, "example", oidUID, "ann", oidEMail, "ann@example.org"), `EMAILADDRESS=ann@example.org,UID=ann,DC=example,DC=org`},
		{subjectOf(t, oidCN, ` a "b", c+d\e;<f> `), `CN=\ a \"b\"\, c\+d\\e\;\<f\>\ `},
		{subjectOf(t, oidCN, "#1 #2"), `CN=\#1 #2`},
		{subjectOf(t, oidCN, " "), `CN=\ `},
		{subjectOf(t, oidCN, "Jörg"), `CN=J\C3\B6rg`},
		{subjectOf(t, oidCN, text(asn1.TagT61String, "J\xf6rg")), `CN=J\C3\B6rg`},
		{subjectOf(t, oidCN, text(asn1.TagBMPString, "\x00J\x00\xf6")), `CN=J\C3\B6`},
		{subjectOf(t, oidCN, text(28, "\x00\x00\x00J\x00\x01\xf6\x00")), `CN=J\F0\9F\98\80`},
		{subjectOf(t, asn1.ObjectIdentifier{2, 5, 4, 17}, "12345"), `2.5.4.17=12345`},
		{subjectOf(t, oidCN, 7), `CN=#020107`},
		{subjectOf(t), ""},
		{nil, ""},
		{[]byte("no subject"), ""},
	} {
		if got := distinguishedName(r.subject); got != r.want {
			t.Errorf("%s: %s, want %s", hex.EncodeToString(r.subject), got, r.want)
		}
	}
}
