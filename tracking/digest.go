package tracking

import (
	"crypto/sha256"
	"encoding/base64"
	"strings"
)

// DigestLength is the length of a Digest.
const DigestLength = 8

// Digest returns the short hash under which a mirror records a consumer name.
func Digest(name string) string {
	sum := sha256.Sum256([]byte(name))
	return base64.RawURLEncoding.EncodeToString(sum[:DigestLength*3/4])
}

// AmongDigests reports whether concatenated digests include that of a name.
func AmongDigests(digests, name string) bool {
	return digests != "" && strings.Contains(digests, Digest(name))
}
