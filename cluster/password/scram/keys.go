package scram

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"slices"
	"strconv"
	"strings"
)

// Mechanism is the SASL name of SCRAM with one hash function.
type Mechanism string

// The mechanisms.
const (
	SHA256 Mechanism = "SCRAM-SHA-256"
	SHA512 Mechanism = "SCRAM-SHA-512"
)

// Mechanisms lists them in the order of Kafka's numbers.
var Mechanisms = []Mechanism{SHA256, SHA512}

// Numbered returns the mechanism with a number of Kafka's, or "".
func Numbered(number int8) Mechanism {
	if number < 1 || int(number) > len(Mechanisms) {
		return ""
	}
	return Mechanisms[number-1]
}

// Number returns Kafka's number of the mechanism, or 0 for an unknown one.
func (m Mechanism) Number() int8 { return int8(1 + slices.Index(Mechanisms, m)) }

func (m Mechanism) hash() hash.Hash {
	if m == SHA256 {
		return sha256.New()
	}
	return sha512.New()
}

func (m Mechanism) mac(key []byte, text string) []byte {
	h := hmac.New(m.hash, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

func (m Mechanism) sum(data []byte) []byte {
	h := m.hash()
	h.Write(data)
	return h.Sum(nil)
}

const (
	// RoundsMin and RoundsMax are the bounds of Kafka's brokers. Java's client refuses fewer rounds.
	RoundsMin = 4096
	RoundsMax = 16384
	// saltBytesMax is four times the longest salt of a known client, which is librdkafka's.
	saltBytesMax = 256
)

// ErrBadKeys reports keys that can't be stored. Its text never holds them.
var ErrBadKeys = errors.New("the SCRAM keys are not acceptable")

// Keys let a server check one password by one mechanism. A thief can't log in with them, but can test guesses at the
// cost of their few rounds.
type Keys struct {
	Mechanism Mechanism
	Rounds    int
	Salt      []byte
	StoredKey []byte // the hash of the client key
	ServerKey []byte
}

// NewKeys makes the keys of a password. They look like those that Kafka's own tools make by default.
func NewKeys(m Mechanism, password []byte, random [SaltSeedBytes]byte) Keys {
	k := Keys{Mechanism: m, Rounds: RoundsMin, Salt: javaSalt(random)}
	salted, err := k.salted(password)
	if err != nil {
		panic(err) // only a short salt or key is refused
	}
	return k.withSalted(salted)
}

// FromSalted makes keys from a password that a client has salted. The error is an ErrBadKeys.
func FromSalted(m Mechanism, rounds int, salt, salted []byte) (Keys, error) {
	k := Keys{Mechanism: m, Rounds: rounds, Salt: salt}.withSalted(salted)
	if err := k.Check(); err != nil {
		return Keys{}, err
	}
	if size := len(k.StoredKey); len(salted) != size { // no password would match
		return Keys{}, fmt.Errorf("%w: the salted password has %d bytes, not %d", ErrBadKeys, len(salted), size)
	}
	return k, nil
}

func (k Keys) salted(password []byte) ([]byte, error) {
	return pbkdf2.Key(k.Mechanism.hash, string(password), k.Salt, k.Rounds, k.Mechanism.hash().Size())
}

func (k Keys) withSalted(salted []byte) Keys {
	k.StoredKey = k.Mechanism.sum(k.Mechanism.mac(salted, "Client Key"))
	k.ServerKey = k.Mechanism.mac(salted, "Server Key")
	return k
}

// Check returns an ErrBadKeys unless the keys are complete and within bounds.
func (k Keys) Check() error {
	switch size := k.Mechanism.hash().Size(); {
	case k.Mechanism.Number() == 0:
		return fmt.Errorf("%w: the mechanism is neither %s nor %s", ErrBadKeys, SHA256, SHA512)
	case k.Rounds < RoundsMin || k.Rounds > RoundsMax:
		return fmt.Errorf("%w: they have %d iterations, but need %d to %d", ErrBadKeys, k.Rounds, RoundsMin, RoundsMax)
	case len(k.Salt) == 0 || len(k.Salt) > saltBytesMax:
		return fmt.Errorf("%w: the salt has %d bytes, but needs 1 to %d", ErrBadKeys, len(k.Salt), saltBytesMax)
	case len(k.StoredKey) != size || len(k.ServerKey) != size:
		return fmt.Errorf("%w: the stored key and the server key need %d bytes each", ErrBadKeys, size)
	}
	return nil
}

// Matches reports whether the keys were made from a password. It takes a few milliseconds.
func (k Keys) Matches(password []byte) bool {
	salted, err := k.salted(password)
	return err == nil && hmac.Equal(k.withSalted(salted).StoredKey, k.StoredKey)
}

// ClientKey is what a client's proof hides. It is the same in each login with the right password, and looks random in
// each other one. A thief of it can log in by SCRAM.
type ClientKey struct {
	Mechanism Mechanism
	Bytes     []byte
}

// Accepts reports whether a client key belongs to the keys.
func (k Keys) Accepts(key ClientKey) bool {
	return key.Mechanism == k.Mechanism && hmac.Equal(k.Mechanism.sum(key.Bytes), k.StoredKey)
}

// keysPrefix begins the text of all keys, and of no hash of package password.
const keysPrefix = "$SCRAM-"

var b64 = base64.StdEncoding.Strict()

// Text returns the stored form, whose last three fields are base64:
//
//	$SCRAM-SHA-256$rounds$salt$stored key$server key
func (k Keys) Text() string {
	return fmt.Sprintf("$%s$%d$%s$%s$%s", k.Mechanism, k.Rounds, b64.EncodeToString(k.Salt), b64.EncodeToString(k.StoredKey), b64.EncodeToString(k.ServerKey))
}

// ParseKeys reads what Text wrote. The error is an ErrBadKeys.
func ParseKeys(text string) (Keys, error) {
	errForm := fmt.Errorf("%w: their text is malformed", ErrBadKeys)
	fields := strings.SplitN(text, "$", 6)
	if len(fields) != 6 {
		return Keys{}, errForm
	}
	// A field that doesn't parse gives another text.
	k := Keys{Mechanism: Mechanism(fields[1])}
	k.Rounds, _ = strconv.Atoi(fields[2])
	k.Salt, _ = b64.DecodeString(fields[3])
	k.StoredKey, _ = b64.DecodeString(fields[4])
	k.ServerKey, _ = b64.DecodeString(fields[5])
	if k.Text() != text {
		return Keys{}, errForm
	}
	if err := k.Check(); err != nil {
		return Keys{}, err
	}
	return k, nil
}
