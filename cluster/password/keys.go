package password

import (
	"crypto/rand"

	"github.com/millrace/millrace/cluster/password/scram"
)

// Keys makes SCRAM keys for a password. Make them only on request: a thief of a backup can test guesses against
// them far faster than against argon2id.
func Keys(password []byte, mechanisms []scram.Mechanism) (keys []scram.Keys) {
	for _, m := range mechanisms {
		var random [scram.SaltSeedBytes]byte
		rand.Read(random[:]) // never fails
		keys = append(keys, scram.NewKeys(m, password, random))
	}
	return keys
}

// keysHash is the keys that a Kafka client has set as a user's password.
type keysHash struct{ keys scram.Keys }

func (h keysHash) proves(password []byte) bool { return h.keys.Matches(password) }
