package catalog

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/password/scram"
)

// keysOf returns the text of keys that belong to no password.
func keysOf(m scram.Mechanism, salt string) string {
	size := map[scram.Mechanism]int{scram.SHA256: 32, scram.SHA512: 64}[m]
	return scram.Keys{Mechanism: m, Rounds: 5000, Salt: []byte(salt), StoredKey: make([]byte, size), ServerKey: make([]byte, size)}.Text()
}

func scramWorld(t *testing.T, decoyKey string) *world {
	w := newWorld(t)
	w.ok(&RaiseVersion{To: Release011, DecoyKey: []byte(decoyKey)})
	return w
}

func TestChangeScramKeys(t *testing.T) {
	w := scramWorld(t, "key")
	old256, old512, new256 := keysOf(scram.SHA256, "old"), keysOf(scram.SHA512, "old"), keysOf(scram.SHA256, "new")
	want := func(name, hash string, tags ...string) {
		t.Helper()
		if u, exists := w.state.User(name); !exists || u.Hash != hash || !slices.Equal(u.Tags, tags) {
			t.Errorf("%s is %+v", name, u)
		}
	}
	w.ok(&PutUser{Name: "root", Hash: "hash " + old256 + " " + old512, Tags: []string{AdministratorTag}})
	w.ok(&ChangeScramKeys{Name: "root", Set: new256})
	want("root", new256, AdministratorTag)
	w.refused(&ChangeScramKeys{Name: "root", Delete: scram.SHA256}, ErrUnsafe)
	w.refused(&ChangeUser{Name: "root", Hash: new(scram.Locked)}, ErrUnsafe)

	w.ok(&ChangeScramKeys{Name: "app", Set: old512})
	w.ok(&ChangeScramKeys{Name: "app", Set: new256})
	want("app", new256+" "+old512)
	w.ok(&ChangeScramKeys{Name: "app", Delete: scram.SHA256})
	want("app", scram.Locked+" "+old512)

	w.refused(&ChangeScramKeys{Name: "app", Delete: scram.SHA256}, ErrUserMissing)
	w.refused(&ChangeScramKeys{Name: "nobody", Delete: scram.SHA256}, ErrUserMissing)
	w.refused(&ChangeScramKeys{Name: "a\n", Set: new256}, ErrBadArgument)
	w.refused(&ChangeScramKeys{Name: "app", Set: new256[1:]}, ErrBadArgument)
	w.refused(&ChangeUser{Name: "app", Hash: new(new256 + " " + old256)}, ErrBadArgument)
	w.refused(&PutUser{Name: "app", Hash: "hash $SCRAM-SHA-256$"}, ErrBadArgument)
}

func TestScramKeys_waitForEveryNode(t *testing.T) {
	w := newWorld(t)
	w.ok(&PutNode{ID: "n1", Disk: "d", Version: "0.10.0"})
	w.ok(w.state.Raise())
	keys := keysOf(scram.SHA256, "salt")
	for _, body := range []Body{&PutUser{Name: "a", Hash: "hash " + keys}, &ChangeUser{Name: "a", Hash: &keys}, &ChangeScramKeys{Name: "a", Set: keys}} {
		if err := w.state.CheckCommand(Command{Body: body}); !errors.Is(err, ErrOldMember) {
			t.Errorf("%+v: %v", body, err)
		}
	}
	// A node of 0.10 applies this, so all must.
	w.ok(&PutUser{Name: "root", Hash: "hash", Tags: []string{AdministratorTag}})
	w.ok(&ChangeUser{Name: "root", Hash: new(scram.Locked)})
}

func TestScramChallenge(t *testing.T) {
	w := scramWorld(t, "key")
	challenge := func(s *State, name string) scram.Keys { return s.ScramChallenge(name, scram.SHA256) }
	first := challenge(w.state, "ann")
	w.ok(&PutUser{Name: "ann", Hash: "hash " + keysOf(scram.SHA512, "salt")})
	w.ok(&RaiseVersion{To: Release011, DecoyKey: []byte("later")})
	if got := challenge(w.state, "ann"); got.Text() != first.Text() {
		t.Error("the decoy shows that its user was created")
	}
	if bytes.Equal(first.Salt, challenge(w.state, "bob").Salt) || bytes.Equal(first.Salt, challenge(scramWorld(t, "other").state, "ann").Salt) {
		t.Error("the salt doesn't depend on both the name and the secret")
	}

	keys := keysOf(scram.SHA256, "\xff binary")
	w.ok(&ChangeScramKeys{Name: "bob", Set: keys})
	w.ok(&LimitUser{Name: "bob", Limits: []Limit{{MaxConnections, 1}}})
	real, decoy := challenge(w.state, "bob"), challenge(w.state, "ann")
	if real.Text() != keys || decoy.Shape() != real.Shape() {
		t.Errorf("a user gets %s, and another name %s", real.Text(), decoy.Text())
	}
	restored, err := Restore(w.state.Encode())
	if err != nil || challenge(restored, "ann").Text() != decoy.Text() {
		t.Errorf("a restart changes the decoy: %v", err)
	}
	w.ok(&DeleteUser{Name: "bob"})
	if challenge(w.state, "ann").Text() != first.Text() {
		t.Error("decoys still copy deleted keys")
	}
}
