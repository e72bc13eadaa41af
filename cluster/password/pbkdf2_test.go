package password

import (
	"encoding/base64"
	"errors"
	"testing"
)

const pbkdf2Algorithm = "rabbit_password_hashing_pbkdf2_sha256"

func TestImport_pbkdf2(t *testing.T) {
	// The salt is the bytes 0 to 15. The key is from Python's hashlib.pbkdf2_hmac with 210,000 rounds.
	stored, err := Import(pbkdf2Algorithm, "AAECAwQFBgcICQoLDA0ODys183xoAj4zUpiC2sn+3w9HQpKpTjuRp02ZFJ2ID0tY")
	if err != nil {
		t.Fatal(err)
	}
	if p := NewProver(); !p.Proves(stored, []byte("pässword")) || p.Proves(stored, []byte("password")) {
		t.Error("the hash does not tell the right password from a wrong one")
	}
}

// Each further 32 bytes of a key would cost all rounds again.
func TestImport_pbkdf2HasOneLength(t *testing.T) {
	for _, size := range []int{0, 16, 47, 49, 80, 1 << 16} {
		if _, err := Import(pbkdf2Algorithm, base64.StdEncoding.EncodeToString(make([]byte, size))); !errors.Is(err, ErrBadHash) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
