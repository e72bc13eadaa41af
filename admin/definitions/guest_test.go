package definitions

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password"
)

// spellings returns the ways in which a file can give a password.
func spellings(secret string) []string {
	sum := sha256.Sum256([]byte("salt" + secret))
	rabbit := base64.StdEncoding.EncodeToString(append([]byte("salt"), sum[:]...))
	return []string{
		fmt.Sprintf(`"password": %q`, secret),
		fmt.Sprintf(`"password_hash": %q`, rabbit),
		fmt.Sprintf(`"password_hash": %q, "hashing_algorithm": "rabbit_password_hashing_sha256"`, rabbit),
		fmt.Sprintf(`"password_hash": %q, "hashing_algorithm": %q`, password.Hash([]byte(secret)), ownAlgorithm),
	}
}

func TestPlan_neverGivesGuestItsDefaultPassword(t *testing.T) {
	withGuest := func(hash string) *catalog.State {
		s, _, _ := newCluster("0.10.0").Do(catalog.Command{Body: &catalog.PutUser{Name: "admin", Hash: "h", Tags: []string{"administrator"}}})
		var change catalog.Body = &catalog.PutUser{Name: "guest", Hash: hash}
		if hash == "" {
			change = &catalog.DeleteUser{Name: "guest"}
		}
		s, _, _ = s.Do(catalog.Command{Body: change})
		return s
	}
	secrets := map[string][]string{"guest": spellings("guest"), "other": spellings("other")}
	own := password.Hash([]byte("own"))
	for name, c := range map[string]struct{ stored, given, want, says string }{
		"no guest":                 {given: "guest", says: "ignored user \"guest\": its password is guest"},
		"a guest with a password":  {given: "other", want: "other", says: "created user \"guest\""},
		"a replaced password":      {stored: own, given: "guest", want: "own", says: "ignored password \"guest\""},
		"a cluster that has guest": {stored: password.GuestHash, given: "guest", want: "guest", says: "created permission \"guest\""},
		"a first password":         {stored: password.GuestHash, given: "other", want: "other", says: "updated user \"guest\""},
	} {
		for _, secret := range secrets[c.given] {
			file := `{"users": [{"name": "guest", "tags": ["administrator"], ` + secret + `}, {"name": "app", "password": "guest"}],
				"permissions": [{"user": "guest", "vhost": "/", "read": ".*"}],
				"topic_permissions": [{"user": "guest", "vhost": "/", "exchange": "amq.topic", "write": ".*", "read": ".*"}]}`
			p, report := plan(t, []byte(file), withGuest(c.stored), Options{Proves: asGuest.Proves})
			guest, exists := p.After().User("guest")
			if exists != (c.want != "") || exists && !asGuest.Proves(guest.Hash, []byte(c.want)) {
				t.Errorf("R7: %s, %s: guest exists: %v, want the password %q", name, secret, exists, c.want)
			}
			if !strings.Contains(report, c.says) || !strings.Contains(report, `created user "app"`) || strings.Contains(report, "skipped") {
				t.Errorf("%s, %s: the report is\n%s", name, secret, report)
			}
		}
	}
}
