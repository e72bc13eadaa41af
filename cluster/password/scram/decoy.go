package scram

import (
	"bytes"
	"crypto/sha3"
	"fmt"
	"iter"
	"math/big"
	"slices"
	"strings"
)

// A server shows a user's salt and rounds before the client has proved anything. So a name without keys must get
// some too, which never change, and which look like a real user's. Each tool makes salts in its own way: a fixed form
// would give away all users of the other tools, and the commonest form those of the rarer ones. So each name draws one
// of the forms that are in use. It takes the form with the highest hash, so that a new form changes few decoys.

// Shape is what a stranger can tell about how keys were made.
type Shape struct {
	Mechanism Mechanism
	rounds    int
	saltBytes int // 0 for a salt of Java's client, whose length varies
	alphabet  int // an index into alphabets, or -1 for any bytes
}

const (
	digits = "0123456789"
	lower  = "abcdefghijklmnopqrstuvwxyz"
	upper  = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
)

// alphabets are those of salts that are text, the smallest first.
var alphabets = []string{
	digits + "abcdef", upper + "234567", digits + lower, lower + upper, digits + lower + upper,
	digits + lower + upper + "+/", digits + lower + upper + "!\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~",
}

// Shape returns the shape of the keys.
func (k Keys) Shape() Shape {
	if isJavaSalt(k.Salt) {
		return Shape{Mechanism: k.Mechanism, rounds: k.Rounds}
	}
	alphabet := slices.IndexFunc(alphabets, func(a string) bool { return len(bytes.Trim(k.Salt, a)) == 0 })
	return Shape{Mechanism: k.Mechanism, rounds: k.Rounds, saltBytes: len(k.Salt), alphabet: alphabet}
}

// String differs for all shapes.
func (s Shape) String() string {
	return fmt.Sprintf("%s %d %d %d", s.Mechanism, s.rounds, s.saltBytes, s.alphabet)
}

// Decoy returns keys for a user who has none. No client key belongs to them. secret must be the same on all nodes, and
// inUse are the shapes of all stored keys.
func Decoy(secret []byte, user string, m Mechanism, inUse iter.Seq[Shape]) Keys {
	draw := func(s Shape) *sha3.SHAKE {
		random := sha3.NewSHAKE256()
		fmt.Fprintf(random, "%x %s %s", secret, s, user)
		return random
	}
	shape := Shape{Mechanism: m, rounds: RoundsMin} // that of NewKeys
	random := draw(shape)
	var highest []byte
	for s := range inUse {
		if s.Mechanism != m {
			continue
		}
		r := draw(s)
		if rank := take(r, 8); bytes.Compare(rank, highest) > 0 {
			highest = rank
			shape = s
			random = r
		}
	}
	size := m.hash().Size()
	return Keys{Mechanism: m, Rounds: shape.rounds, Salt: shape.salt(random), StoredKey: take(random, size), ServerKey: take(random, size)}
}

func (s Shape) salt(random *sha3.SHAKE) []byte {
	switch {
	case s.saltBytes == 0:
		return javaSalt([SaltSeedBytes]byte(take(random, SaltSeedBytes)))
	case s.alphabet < 0:
		return take(random, s.saltBytes)
	}
	var salt []byte
	for len(salt) < s.saltBytes {
		if b := take(random, 1)[0]; strings.IndexByte(alphabets[s.alphabet], b) >= 0 {
			salt = append(salt, b)
		}
	}
	return salt
}

func take(random *sha3.SHAKE, n int) []byte {
	b := make([]byte, n)
	random.Read(b) // never fails
	return b
}

// Java's client, and so kafka-configs, writes a number of 130 random bits in base 36.
const (
	javaSaltBits = 130
	// javaSaltBytesMin leaves out one in 80,000 such salts.
	javaSaltBytesMin = 23
	// SaltSeedBytes is the randomness that a salt takes.
	SaltSeedBytes = (javaSaltBits + 7) / 8
)

func javaSalt(random [SaltSeedBytes]byte) []byte {
	n := new(big.Int).SetBytes(random[:])
	return n.Rsh(n, 8*SaltSeedBytes-javaSaltBits).Append(nil, 36)
}

func isJavaSalt(salt []byte) bool {
	n, isNumber := new(big.Int).SetString(string(salt), 36)
	isHex := len(bytes.Trim(salt, alphabets[0])) == 0
	return isNumber && !isHex && len(salt) >= javaSaltBytesMin && n.Sign() > 0 && n.BitLen() <= javaSaltBits && n.Text(36) == string(salt)
}
