package whole

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"

	"golang.org/x/crypto/argon2"

	"github.com/millrace/millrace/cluster/catalog"
)

// useCheapHash stores guest's password with argon2's lowest cost, once there is a cluster. Each process
// would otherwise spend more time on its first login than on everything else.
func (w *world) useCheapHash() {
	if w.cheapHash {
		return
	}
	for _, m := range w.where(func(m *machine) bool { return m.node() != nil }) {
		go m.node().AdminParts().Cluster.Propose(context.Background(), &catalog.ChangeUser{Name: "guest", Hash: new(cheapHash("guest"))})
		w.cheapHash = true
		return
	}
}

// cheapHash hashes a password with a new salt.
func cheapHash(password string) string {
	salt := []byte(rand.Text()[:8])
	text := base64.RawStdEncoding.EncodeToString
	return fmt.Sprintf("$argon2id$v=%d$m=8,t=1,p=1$%s$%s", argon2.Version, text(salt), text(argon2.IDKey([]byte(password), salt, 1, 8, 1, 32)))
}
