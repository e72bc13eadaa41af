package definitions

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/password"
	"github.com/millrace/millrace/cluster/password/scram"
)

// byKeys checks passwords without argon2id.
var byKeys = Options{Proves: func(hash string, given []byte) bool {
	c := scram.Read(hash)
	return c.KeysArePassword() && c.Keys[0].Matches(given)
}}

func withUser(release, name, hash string) *catalog.State {
	s, _, _ := newCluster(release).Do(catalog.Command{Body: &catalog.PutUser{Name: "root", Hash: "hash", Tags: []string{catalog.AdministratorTag}}})
	s, _, _ = s.Do(catalog.Command{Body: &catalog.PutUser{Name: name, Hash: hash}})
	return s
}

// importUser returns the hash of a user after the import of one entry.
func importUser(t *testing.T, view *catalog.State, name, entry string) (hash, report string) {
	t.Helper()
	p, report := plan(t, []byte(`{"users": [`+entry+`]}`), view, byKeys)
	if u, exists := p.state.User(name); exists {
		hash = u.Hash
	}
	return hash, report
}

func exported(name, hash string) string {
	return string(encode(UserOf(&catalog.User{Name: name, Hash: hash})))
}

func TestScramKeys_replaceTheOldPasswordInEveryRelease(t *testing.T) {
	keys := password.Keys([]byte("new"), []scram.Mechanism{scram.SHA512, scram.SHA256})
	old := scram.Credentials{Keys: password.Keys([]byte("old"), scram.Mechanisms)}.Text()
	const rabbit = "$rabbit-sha256$kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR"
	for _, c := range []struct {
		scram.Credentials
		bare string // what a cluster without keys stores
	}{
		{scram.Credentials{Hash: password.GuestHash, Keys: keys}, password.GuestHash},
		{scram.Credentials{Hash: rabbit, Keys: keys[:1]}, rabbit},
		{scram.Credentials{Hash: rabbit}, rabbit},
		{scram.Credentials{Keys: keys}, scram.Locked},
		{scram.Credentials{Hash: scram.Locked, Keys: keys[1:]}, scram.Locked},
		{scram.Credentials{Hash: scram.Locked}, scram.Locked},
	} {
		entry := exported("app", c.Text())
		if got, report := importUser(t, withUser("0.11.0", "app", old), "app", entry); got != c.Text() {
			t.Errorf("%s is imported as %s: %s", entry, got, report)
		}
		if _, report := importUser(t, withUser("0.11.0", "app", c.Text()), "app", entry); !strings.HasPrefix(report, "unchanged") {
			t.Errorf("a second import of %s: %s", entry, report)
		}
		got, report := importUser(t, withUser("0.10.0", "app", "old"), "app", entry)
		if got != c.bare || strings.Contains(report, "needs version 0.11") != (len(c.Keys) > 0) {
			t.Errorf("during an upgrade, %s is imported as %s: %s", entry, got, report)
		}
	}
}

func TestScramKeys_ofHandWrittenFiles(t *testing.T) {
	k := password.Keys([]byte("new"), scram.Mechanisms[1:])[0]
	text := base64.StdEncoding.EncodeToString
	record := fmt.Sprintf(`{"name":"app","mechanism":2,"salt":%q,"storedKey":%q,"serverKey":%q,"iterations":4096}`, text(k.Salt), text(k.StoredKey), text(k.ServerKey))
	bad := strings.Replace(record, "4096}", "1}", 1)
	old := password.Keys([]byte("old"), scram.Mechanisms[:1])[0].Text()
	locked := `"password_hash": "` + scram.Locked + `", "hashing_algorithm": "millrace_argon2id", `
	for _, c := range []struct {
		fields, want string
		skipped      bool
	}{
		{`"millrace_scram": [` + record + `]`, k.Text(), false}, // from Kafka's metadata log
		{`"millrace_scram": [` + record + `,` + record + `]`, old, true},
		{`"millrace_scram": [` + bad + `]`, old, true},
		{locked + `"millrace_scram": [` + bad + `]`, scram.Locked, true},
		{locked + `"scram": true`, old, true},
		{`"password": "old"`, old, false},
		{`"tags": []`, old, false},
	} {
		got, report := importUser(t, withUser("0.11.0", "app", old), "app", `{"name": "app", `+c.fields+`}`)
		if got != c.want || strings.Contains(report, "skipped") != c.skipped {
			t.Errorf("%s gives %s: %s", c.fields, got, report)
		}
	}
	// The first keys have that password already, but the second ones don't.
	got, _ := importUser(t, withUser("0.11.0", "app", k.Text()+" "+old), "app", `{"name": "app", "password": "new"}`)
	if keys, _ := scram.Read(got).KeysOf(scram.SHA256); !keys.Matches([]byte("new")) {
		t.Error("an imported password has left the keys of an older one")
	}
}

func TestScramKeys_bringNoGuestBack(t *testing.T) {
	entry := exported(Guest, scram.Credentials{Keys: password.Keys([]byte(Guest), scram.Mechanisms[:1])}.Text())
	if got, report := importUser(t, withUser("0.11.0", Guest, scram.Locked), Guest, entry); got != scram.Locked {
		t.Errorf("guest has got %s: %s", got, report)
	}
}

func FuzzScramKeys(f *testing.F) {
	f.Add(exported("app", scram.Credentials{Keys: password.Keys([]byte("a"), scram.Mechanisms)}.Text()))
	f.Add(`{"millrace_scram": [{"mechanism": 1, "salt": "AA=="}]}`)
	f.Fuzz(func(t *testing.T, entry string) {
		var u, again User
		if json.Unmarshal([]byte(entry), &u) != nil || len(u.Keys) == 0 {
			return
		}
		hash, err := u.withKeys(scram.Locked)
		if err != nil {
			return
		}
		if err := json.Unmarshal([]byte(exported("app", hash)), &again); err != nil {
			t.Fatal(err)
		}
		if got, err := again.withKeys(again.Hash); got != hash || err != nil {
			t.Errorf("%s comes back as %s, %v", hash, got, err)
		}
	})
}
