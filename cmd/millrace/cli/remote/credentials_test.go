package remote

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReadPassword_findsTheToken(t *testing.T) {
	const token = "eyJhbGciOiJSUzI1NiJ9.e30.c2ln"
	for saved, want := range map[string]string{
		token + " \r\n":              token,
		`"` + token + "\"\n":         token,
		"Bearer " + token:            token,
		token[:9] + "\n" + token[9:]: token,
		`{"access_token": "` + token + `", "expires_in": 300}`: token,
		`"Bearer a.b.c"`: `"Bearer a.b.c"`,
		"null":           "null",
	} {
		path := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadPassword(path); got != want || err != nil {
			t.Errorf("%q gives %q and %v", saved, got, err)
		}
	}
}
