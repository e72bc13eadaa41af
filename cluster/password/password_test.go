package password

import (
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestHashPassword(t *testing.T) {
	text := Hash([]byte("secret"))
	if !strings.HasPrefix(text, "$argon2id$v=19$m=19456,t=2,p=1$") || strings.Contains(text, "secret") {
		t.Errorf("hash %s", text)
	}
	if again := Hash([]byte("secret")); again == text {
		t.Error("two hashes share their salt")
	}
	h, err := parseHash(text)
	if err != nil {
		t.Fatal(err)
	}
	for password, want := range map[string]bool{"secret": true, "Secret": false, "": false, "secret\x00": false} {
		if h.proves([]byte(password)) != want {
			t.Errorf("%q proves it: %v", password, !want)
		}
	}
}

// Vectors of argon2's own text form and of RabbitMQ's.
func TestParseHash_readsWhatOthersWrote(t *testing.T) {
	salt := []byte{1, 2, 3, 4}
	sum := sha512.Sum512(append(append([]byte{}, salt...), "pass"...))
	sha, err := Import("rabbit_password_hashing_sha512", base64.StdEncoding.EncodeToString(append(salt, sum[:]...)))
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct{ text, password string }{
		// argon2 -id -t 2 -m 16 (64 MiB) -p 1, password "password", salt "somesalt"
		{"$argon2id$v=19$m=65536,t=2,p=1$c29tZXNhbHQ$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc", "password"},
		{guestHash, "guest"},
		{GuestHash, "guest"},
		{sha, "pass"},
	} {
		h, err := parseHash(row.text)
		if err != nil {
			t.Errorf("%s: %v", row.text, err)
			continue
		}
		if !h.proves([]byte(row.password)) || h.proves([]byte(row.password+"x")) {
			t.Errorf("%s is not proven by %q", row.text, row.password)
		}
	}
}

func TestParseHash_refuses(t *testing.T) {
	good := "$argon2id$v=19$m=19456,t=2,p=1$c29tZXNhbHQ$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc"
	replace := func(old, new string) string { return strings.Replace(good, old, new, 1) }
	for name, text := range map[string]string{
		"plain text": "secret", "empty form": "$", "another form": "$2b$12$x", "argon2i": replace("argon2id", "argon2i"),
		"version": replace("v=19", "v=16"), "memory": replace("m=19456", "m=999999999"), "no memory": replace("m=19456", "m=1"),
		"passes": replace("t=2", "t=1000"), "no pass": replace("t=2", "t=0"), "lanes": replace("p=1", "p=200"), "no lane": replace("p=1", "p=0"),
		"salt": replace("c29tZXNhbHQ", "!"), "short salt": replace("c29tZXNhbHQ", "c28"), "no sum": good[:strings.LastIndex(good, "$")+1],
		"short SHA": "$rabbit-sha256$AAAA", "SHA of the other size": strings.Replace(guestHash, "256", "512", 1), "no base64": "$rabbit-sha256$!",
	} {
		if err := Check(text); !errors.Is(err, ErrBadHash) {
			t.Errorf("%s: %v", name, err)
		} else if strings.Contains(err.Error(), "c29t") {
			t.Errorf("%s: the error holds the hash", name)
		}
	}
	if _, err := Import("rabbit_password_hashing_md5", "AAAA"); !errors.Is(err, ErrBadHash) {
		t.Errorf("MD5: %v", err)
	}
}

func TestProver(t *testing.T) {
	p := NewProver()
	for _, row := range []struct {
		stored, password string
		want             bool
	}{
		{GuestHash, "guest", true}, {GuestHash, "Guest", false}, {GuestHash, "", false}, {guestHash, "guest", true}, {guestHash, "Guest", false},
		{"", "", false}, {"", "guest", false}, {"no hash", "guest", false},
	} {
		if got := p.Proves(row.stored, []byte(row.password)); got != row.want {
			t.Errorf("%q proves %q: %v", row.password, row.stored, got)
		}
	}
}

// The memory of proofs is given back once, when there was none for a while.
func TestProver_givesMemoryBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewProver()
		var freed atomic.Int32
		p.free = func() { freed.Add(1) }
		prove := func(password string) {
			t.Helper()
			if p.Proves(GuestHash, []byte(password)) != (password == "guest") {
				t.Fatalf("password %q", password)
			}
		}
		rest := func(d time.Duration, want int) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if got := int(freed.Load()); got != want {
				t.Errorf("memory was given back %d times, not %d", got, want)
			}
		}
		prove("guest")
		rest(freeAfter-1, 0)
		prove("wrong")
		rest(freeAfter-1, 0)
		rest(1, 1)
		rest(time.Hour, 1)
		prove("wrong")
		rest(freeAfter, 2)
	})
}

// guestHash is of the password "guest".
const guestHash = "$rabbit-sha256$AAAAAPEoQ8a3jY6DABRiJzkoKooQbXiBp2iGLke7d+FVKzJx"
