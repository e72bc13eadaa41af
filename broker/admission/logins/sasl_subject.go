package logins

import (
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"
)

// The parts of a certificate that can name the user.
const (
	ByCommonName        = "common_name"
	ByDistinguishedName = "distinguished_name"
	ByAlternativeName   = "subject_alternative_name"
)

// CertificateLogins are the values of the setting tls.login_from.
var CertificateLogins = []string{ByCommonName, ByDistinguishedName, ByAlternativeName}

// certifiedUsers returns the user names in the given part of a certificate, the preferred one first.
//
// The subject is spelled as RabbitMQ spells it, so that its users can log in here:
// the distinguished name by RFC 4514, and several common names with commas between them.
// Go's own form comes second, for users who were made for it. It has the same attributes
// in an order of its own. The caller takes the first name that is an existing user.
//
// The alternative name is the first host name, or else the first mailbox, URI or IP address.
func certifiedUsers(cert *x509.Certificate, from string) []string {
	var names []string
	switch from {
	case ByCommonName:
		names = []string{strings.Join(commonNames(cert.RawSubject), ","), cert.Subject.CommonName}
	case ByDistinguishedName:
		names = []string{distinguishedName(cert.RawSubject), cert.Subject.String()}
	case ByAlternativeName:
		switch {
		case len(cert.DNSNames) > 0:
			names = cert.DNSNames[:1]
		case len(cert.EmailAddresses) > 0:
			names = cert.EmailAddresses[:1]
		case len(cert.URIs) > 0:
			names = []string{cert.URIs[0].String()}
		case len(cert.IPAddresses) > 0:
			names = []string{cert.IPAddresses[0].String()}
		}
	}
	return slices.DeleteFunc(slices.Compact(slices.Clone(names)), func(name string) bool { return name == "" })
}

// A subject is a sequence of sets of attributes, the widest first: country before
// person. Nearly every set has one attribute. The suffix SET tells encoding/asn1 to read a set.
type relativeNameSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// readSubject returns nil if the bytes are not a valid subject.
func readSubject(raw []byte) (subject []relativeNameSET) {
	if rest, err := asn1.Unmarshal(raw, &subject); err != nil || len(rest) > 0 {
		return nil
	}
	return subject
}

// attributeNames are those that RabbitMQ writes. All others are written as numbers.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "SERIALNUMBER", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET",
	"2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.12": "TITLE", "2.5.4.42": "GIVENNAME", "2.5.4.43": "INITIALS", "2.5.4.44": "GENERATIONQUALIFIER",
	"2.5.4.65": "PSEUDONYM", "0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC", "1.2.840.113549.1.9.1": "EMAILADDRESS",
}

const commonNameType = "2.5.4.3"

// distinguishedName writes a subject by RFC 4514: the last part first.
func distinguishedName(raw []byte) string {
	var parts []string
	for _, set := range readSubject(raw) {
		var attributes []string
		for _, a := range set {
			name := cmp.Or(attributeNames[a.Type.String()], a.Type.String())
			value, ok := attributeText(a.Value)
			if ok {
				value = escapeValue(value)
			} else {
				value = "#" + hex.EncodeToString(a.Value.FullBytes)
			}
			attributes = append(attributes, name+"="+value)
		}
		parts = append(parts, strings.Join(attributes, "+"))
	}
	slices.Reverse(parts)
	return strings.Join(parts, ",")
}

func commonNames(raw []byte) (names []string) {
	for _, set := range readSubject(raw) {
		for _, a := range set {
			if text, ok := attributeText(a.Value); ok && a.Type.String() == commonNameType {
				names = append(names, text)
			}
		}
	}
	return names
}

// attributeText returns a value as UTF-8, or false if it is not a string.
func attributeText(v asn1.RawValue) (string, bool) {
	const universalString = 28
	if v.Class != asn1.ClassUniversal {
		return "", false
	}
	switch v.Tag {
	case asn1.TagUTF8String, asn1.TagPrintableString, asn1.TagIA5String, asn1.TagNumericString:
		return string(v.Bytes), true
	case asn1.TagT61String: // everybody writes Latin-1 there
		return decodeWide(v.Bytes, 1)
	case asn1.TagBMPString:
		return decodeWide(v.Bytes, 2)
	case universalString:
		return decodeWide(v.Bytes, 4)
	}
	return "", false
}

// decodeWide reads characters of a fixed number of bytes, the highest byte first.
func decodeWide(b []byte, size int) (string, bool) {
	var text []rune
	for ; len(b) >= size; b = b[size:] {
		r := rune(0)
		for _, c := range b[:size] {
			r = r<<8 | rune(c)
		}
		text = append(text, r)
	}
	if size == 2 {
		var units []uint16
		for _, r := range text {
			units = append(units, uint16(r))
		}
		text = utf16.Decode(units)
	}
	return string(text), len(b) == 0
}

// escapeValue escapes what RFC 4514 wants escaped and, as RabbitMQ does, every byte that
// is not printable ASCII.
func escapeValue(value string) string {
	var b strings.Builder
	for i := range len(value) {
		switch c := value[i]; {
		case strings.IndexByte(`"+,;<>\`, c) >= 0, c == ' ' && (i == 0 || i == len(value)-1), c == '#' && i == 0:
			b.WriteByte('\\')
			b.WriteByte(c)
		case c < ' ' || c >= '~':
			fmt.Fprintf(&b, `\%02X`, c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}
