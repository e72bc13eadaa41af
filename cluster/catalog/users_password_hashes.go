package catalog

import (
	"strings"

	"github.com/millrace/millrace/cluster/password/scram"
)

// hashVersion returns the version that a node must know to check passwords against a hash, or 0.
// An older node would store the hash, and then refuse the user's logins.
func hashVersion(hash string) int {
	if scram.HasKeys(hash) {
		return Release011
	}
	if strings.HasPrefix(hash, "$rabbit-pbkdf2_sha256$") {
		return Release03
	}
	return 0
}

func (c *PutUser) needs() int { return hashVersion(c.Hash) }

func (c *ChangeUser) needs() int {
	if c.Hash == nil {
		return 0
	}
	return hashVersion(*c.Hash)
}
