package whole

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"

	"golang.org/x/crypto/argon2"
)

// cheapHash hashes a password with a new salt, and at argon2's lowest cost. Each process would otherwise
// spend more time on its first login than on everything else.
func cheapHash(password string) string {
	salt := []byte(rand.Text()[:8])
	text := base64.RawStdEncoding.EncodeToString
	return fmt.Sprintf("$argon2id$v=%d$m=8,t=1,p=1$%s$%s", argon2.Version, text(salt), text(argon2.IDKey([]byte(password), salt, 1, 8, 1, 32)))
}
