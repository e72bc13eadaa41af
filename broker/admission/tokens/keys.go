package tokens

import (
	"bytes"
	"cmp"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"

	"github.com/millrace/millrace/internal/usertext"
)

const (
	// keysMax bounds the work for a token that does not name its key.
	keysMax    = 100
	rsaBitsMin = 2048
	// skippedNamedMax bounds the skipped keys in one message.
	skippedNamedMax = 10
)

// keyList is what a document holds. Issuers publish keys that can't prove a token in the same set.
type keyList struct {
	usable  []jose.JSONWebKey
	skipped []skippedKey
}

type skippedKey struct{ id, reason string }

const otherType = "is not a public key of type RSA, EC or Ed25519"

// parseKeys reads a set of JSON Web Keys, a single one, or public keys and certificates in PEM. Its
// errors quote only the ids of keys, because the text may be a private key.
func parseKeys(text []byte) (keys keyList, err error) {
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		err = keys.addJSON(text)
	} else {
		err = keys.addPEM(text)
	}
	switch {
	case err != nil:
		return keyList{}, err
	case len(keys.usable) == 0:
		return keyList{}, fmt.Errorf("it has no public key for signatures, as a JSON Web Key or in PEM: RSA of at least %d bits, EC or Ed25519%s",
			rsaBitsMin, keys.skippedText(""))
	case len(keys.usable) > keysMax:
		return keyList{}, fmt.Errorf("it has %d keys, and the limit is %d", len(keys.usable), keysMax)
	}
	return keys, nil
}

func (l *keyList) add(key jose.JSONWebKey) {
	r, isRSA := key.Key.(*rsa.PublicKey)
	switch {
	case !key.Valid() || !key.IsPublic():
		l.skip(key.KeyID, otherType)
	case cmp.Or(key.Use, "sig") != "sig":
		l.skip(key.KeyID, "is not for signatures")
	case isRSA && r.N.BitLen() < rsaBitsMin:
		l.skip(key.KeyID, fmt.Sprintf("has %d bits, and RSA needs %d", r.N.BitLen(), rsaBitsMin))
	default:
		l.usable = append(l.usable, key)
	}
}

func (l *keyList) skip(id, reason string) { l.skipped = append(l.skipped, skippedKey{id, reason}) }

// skippedText ends a message. It names the skipped key with this id, or else all skipped keys.
func (l *keyList) skippedText(id string) (text string) {
	skipped := l.skipped
	if at := slices.IndexFunc(skipped, func(k skippedKey) bool { return k.id == id }); at >= 0 && id != "" {
		skipped = skipped[at : at+1]
	}
	for _, k := range skipped[:min(len(skipped), skippedNamedMax)] {
		text += fmt.Sprintf("; the skipped key %.100q %s", k.id, k.reason)
	}
	return text
}

func (l *keyList) addJSON(text []byte) error {
	var set struct{ Keys []json.RawMessage }
	if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, &set)); ok {
		return fmt.Errorf("line %d is not valid JSON", usertext.Line(text, int(syntax.Offset)-1))
	}
	if set.Keys == nil {
		set.Keys = []json.RawMessage{text}
	}
	for _, raw := range set.Keys {
		var given webKey
		var key jose.JSONWebKey
		switch err := json.Unmarshal(raw, &given); {
		case err == nil && !slices.Contains([]string{"RSA", "EC", "OKP"}, given.Type):
			l.skip(given.ID, otherType)
		case err != nil || key.UnmarshalJSON(given.strict()) != nil:
			l.skip(given.ID, "is malformed, or has an unknown curve")
		default:
			l.add(key)
		}
	}
	return nil
}

// webKey has the members of a JSON Web Key that prove a token. The library would also check
// certificates and thumbprints, which issuers write in many ways.
type webKey struct {
	Type      string `json:"kty"`
	ID        string `json:"kid,omitempty"`
	Use       string `json:"use,omitempty"`
	Algorithm string `json:"alg,omitempty"`
	Curve     string `json:"crv,omitempty"`
	N         string `json:"n,omitempty"`
	E         string `json:"e,omitempty"`
	X         string `json:"x,omitempty"`
	Y         string `json:"y,omitempty"`
}

var toBase64URL = strings.NewReplacer("=", "", "+", "-", "/", "_")

// strict encodes the key with its numbers in base64url without padding, as the standard asks.
func (k webKey) strict() []byte {
	for _, number := range []*string{&k.N, &k.E, &k.X, &k.Y} {
		*number = toBase64URL.Replace(*number)
	}
	text, _ := json.Marshal(k) // strings always encode
	return text
}

func (l *keyList) addPEM(saved []byte) error {
	text, err := usertext.CleanPEM(saved)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if key, err := x509.ParsePKIXPublicKey(block.Bytes); err == nil {
			l.add(jose.JSONWebKey{Key: key})
		} else if key, err := x509.ParsePKCS1PublicKey(block.Bytes); err == nil {
			l.add(jose.JSONWebKey{Key: key})
		} else if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			l.add(jose.JSONWebKey{Key: certificate.PublicKey})
		}
	}
	return err
}
