package catalog

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
)

// UniqueID returns the id by which Kafka's clients know this cluster. It has the form of Kafka's own ids, and
// never changes once the cluster uses Release09.
//
// The cluster's id is not enough, because the certificates of a primary and its standby may give them the same.
// Site tells those apart, but it changes when the oldest virtual host is deleted.
func (s *State) UniqueID(clusterID string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s@%d", clusterID, int64(s.idSalt)))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}
