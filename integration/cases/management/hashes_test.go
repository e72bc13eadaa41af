//go:build cases

package management

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// A PBKDF2 hash comes in by an import, lets its user in, and leaves as it came.
func TestManagement_pbkdf2Hashes(t *testing.T) {
	t.Parallel()
	const secret = `"password_hash":"AAECAwQFBgcICQoLDA0ODys183xoAj4zUpiC2sn+3w9HQpKpTjuRp02ZFJ2ID0tY","hashing_algorithm":"rabbit_password_hashing_pbkdf2_sha256"`
	m := manager{t, harness.Start(t), "guest"}
	m.want(204, "POST definitions", `{"users": [{"name": "pässword", "tags": ["management"], `+secret+`}]}`)
	manager{t, m.node, "pässword"}.get("whoami")
	m.get("definitions", secret)
}
