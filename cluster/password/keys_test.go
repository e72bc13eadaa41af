package password

import (
	"testing"

	"github.com/millrace/millrace/cluster/password/scram"
)

func TestProves_onlyTheFirstPart(t *testing.T) {
	first, second := Keys([]byte("first"), scram.Mechanisms[:1])[0], Keys([]byte(Guest), scram.Mechanisms[1:])[0]
	hash, err := Import("rabbit_password_hashing_sha256", "kI3GCqW5JLMJa4iX1lo7X4D6XbYqlLgxIs30+P6tENUV2POR") // test12
	if err != nil {
		t.Fatal(err)
	}
	p := NewProver()
	for _, c := range []struct {
		stored scram.Credentials
		right  string
	}{
		{scram.Credentials{Hash: hash, Keys: []scram.Keys{second}}, "test12"},
		{scram.Credentials{Keys: []scram.Keys{first, second}}, "first"},
		{scram.Credentials{Hash: scram.Locked, Keys: []scram.Keys{second}}, ""},
	} {
		text := c.stored.Text()
		if err := Check(text); err != nil {
			t.Error(err)
		}
		if p.Proves(text, []byte(c.right)) != (c.right != "") || p.Proves(text, []byte(Guest)) || !IsGuest(text) {
			t.Errorf("%s takes the wrong passwords", text)
		}
	}
	if Check(hash+" "+first.Text()[:40]) == nil {
		t.Error("truncated keys pass the check")
	}
}
