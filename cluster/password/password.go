package password

import (
	"bytes"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"strconv"
	"strings"

	"golang.org/x/crypto/argon2"

	"github.com/millrace/millrace/cluster/password/scram"
)

// ErrBadHash reports a stored hash that cannot be parsed.
var ErrBadHash = errors.New("password hash is not readable")

// Cost of a password hash: 19 MiB, two passes, one lane.
const (
	argonMemoryKiB = 19 << 10
	argonPasses    = 2
	argonLanes     = 1
	saltBytes      = 16
	keyBytes       = 32
)

// Limits on the cost of a stored hash, so that an imported hash cannot stall the node.
const (
	argonMemoryKiBMax = 256 << 10
	argonPassesMax    = 16
	argonLanesMax     = 8
)

// Names of the hash forms, as they stand between the first two dollar signs.
const (
	formArgon2id = "argon2id"
	// formSHA256 and formSHA512 are RabbitMQ's forms: base64 of a four-byte salt followed
	// by the hash of salt and password.
	formSHA256 = "rabbit-sha256"
	formSHA512 = "rabbit-sha512"
	// formPBKDF2 is base64 of a salt of 16 bytes followed by the key of PBKDF2 with HMAC-SHA-256.
	// Package catalog knows it by this name.
	formPBKDF2 = "rabbit-pbkdf2_sha256"
)

const (
	rabbitSaltBytes = 4
	pbkdf2SaltBytes = 16
	// pbkdf2Rounds is fixed in RabbitMQ, as is the length of the key. So no hash can ask for more work.
	pbkdf2Rounds = 210_000
)

// b64 is the base64 of argon2's usual text form: without padding.
var b64 = base64.RawStdEncoding

// Guest is the name and the password of a new cluster's user, unless the settings give another
// one. It may log in from loopback only.
const Guest = "guest"

// GuestHash is the hash of the password "guest", which is no secret. It is precomputed to
// shorten a node's first start.
const GuestHash = "$argon2id$v=19$m=19456,t=2,p=1$bWlsbHJhY2UuZ3Vlc3QuMQ$QNFiRqo+CqhOjNHl/atvi2k8b91/VH7bobNXqpltOxE"

// Hash returns the text under which a password is stored. It takes
// about 40 ms of a core.
func Hash(password []byte) string {
	salt := make([]byte, saltBytes)
	rand.Read(salt) // never fails
	sum := argon2.IDKey(password, salt, argonPasses, argonMemoryKiB, argonLanes, keyBytes)
	return fmt.Sprintf("$%s$v=%d$m=%d,t=%d,p=%d$%s$%s",
		formArgon2id, argon2.Version, argonMemoryKiB, argonPasses, argonLanes, b64.EncodeToString(salt), b64.EncodeToString(sum))
}

// Import converts a hash from RabbitMQ's definitions to the stored form.
func Import(algorithm, base64Hash string) (string, error) {
	form := map[string]string{
		"rabbit_password_hashing_sha256":        formSHA256,
		"rabbit_password_hashing_sha512":        formSHA512,
		"rabbit_password_hashing_pbkdf2_sha256": formPBKDF2,
	}[algorithm]
	if form == "" {
		return "", fmt.Errorf("%w: algorithm %q is none of RabbitMQ's SHA-256, SHA-512 and PBKDF2", ErrBadHash, algorithm)
	}
	text := "$" + form + "$" + base64Hash
	return text, Check(text)
}

// Check returns an ErrBadHash if a stored hash cannot be parsed. The empty hash is valid
// and matches no password.
func Check(text string) error {
	if text == "" {
		return nil
	}
	_, err := parseHash(text)
	return err
}

// storedHash is a parsed hash against which passwords are checked.
type storedHash interface {
	proves(password []byte) bool
}

// argonHash is a parsed argon2id hash.
type argonHash struct {
	memoryKiB, passes uint32
	lanes             uint8
	salt, sum         []byte
}

func (h argonHash) proves(password []byte) bool {
	sum := argon2.IDKey(password, h.salt, h.passes, h.memoryKiB, h.lanes, uint32(len(h.sum)))
	return subtle.ConstantTimeCompare(sum, h.sum) == 1
}

// saltedHash is a parsed hash of RabbitMQ.
type saltedHash struct {
	new       func() hash.Hash
	salt, sum []byte
}

func (h saltedHash) proves(password []byte) bool {
	d := h.new()
	d.Write(h.salt)
	d.Write(password)
	return subtle.ConstantTimeCompare(d.Sum(nil), h.sum) == 1
}

// pbkdf2Hash is a parsed PBKDF2 hash of RabbitMQ.
type pbkdf2Hash struct{ salt, sum []byte }

func (h pbkdf2Hash) proves(password []byte) bool {
	sum, err := pbkdf2.Key(sha256.New, string(password), h.salt, pbkdf2Rounds, sha256.Size)
	return err == nil && subtle.ConstantTimeCompare(sum, h.sum) == 1
}

// parseHash reads the part of a stored text that decides logins by password. The error never holds the hash.
func parseHash(text string) (storedHash, error) {
	credentials, err := scram.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadHash, err)
	}
	if credentials.KeysArePassword() {
		return keysHash{credentials.Keys[0]}, nil
	}
	parts := strings.Split(credentials.Hash, "$")
	if len(parts) < 2 || parts[0] != "" {
		return nil, fmt.Errorf("%w: it names no form", ErrBadHash)
	}
	switch form := parts[1]; {
	case form == formArgon2id && len(parts) == 6:
		return parseArgon(parts[2:])
	case form == formSHA256 && len(parts) == 3:
		return parseSalted(parts[2], sha256.New)
	case form == formSHA512 && len(parts) == 3:
		return parseSalted(parts[2], sha512.New)
	case form == formPBKDF2 && len(parts) == 3:
		salt, sum, err := splitSalted(parts[2], pbkdf2SaltBytes, sha256.Size)
		return pbkdf2Hash{salt, sum}, err
	default:
		return nil, fmt.Errorf("%w: its form is not one of %s, %s, %s, %s", ErrBadHash, formArgon2id, formSHA256, formSHA512, formPBKDF2)
	}
}

// parseArgon reads version, cost, salt and sum.
func parseArgon(parts []string) (storedHash, error) {
	if parts[0] != "v="+strconv.Itoa(argon2.Version) {
		return nil, fmt.Errorf("%w: argon2 version %q is not %d", ErrBadHash, parts[0], argon2.Version)
	}
	var h argonHash
	if _, err := fmt.Sscanf(parts[1], "m=%d,t=%d,p=%d", &h.memoryKiB, &h.passes, &h.lanes); err != nil {
		return nil, fmt.Errorf("%w: argon2 cost %q", ErrBadHash, parts[1])
	}
	if h.memoryKiB < 8*uint32(h.lanes) || h.memoryKiB > argonMemoryKiBMax || h.passes < 1 || h.passes > argonPassesMax ||
		h.lanes < 1 || h.lanes > argonLanesMax {
		return nil, fmt.Errorf("%w: argon2 cost %q is out of bounds", ErrBadHash, parts[1])
	}
	var errSalt, errSum error
	h.salt, errSalt = b64.DecodeString(parts[2])
	h.sum, errSum = b64.DecodeString(parts[3])
	if errSalt != nil || errSum != nil || len(h.salt) < 8 || len(h.sum) < 16 || len(h.sum) > 64 {
		return nil, fmt.Errorf("%w: argon2 salt or sum", ErrBadHash)
	}
	return h, nil
}

func parseSalted(text string, new func() hash.Hash) (storedHash, error) {
	salt, sum, err := splitSalted(text, rabbitSaltBytes, new().Size())
	return saltedHash{new, salt, sum}, err
}

func splitSalted(text string, saltBytes, sumBytes int) (salt, sum []byte, err error) {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(b) != saltBytes+sumBytes {
		return nil, nil, fmt.Errorf("%w: it is not base64 of a salt of %d bytes and a sum", ErrBadHash, saltBytes)
	}
	return bytes.Clone(b[:saltBytes]), b[saltBytes:], nil
}
