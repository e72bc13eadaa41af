package node

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/node/config"
	"github.com/millrace/millrace/replication/link"
)

// TestSecurity_failedRotationIsTold: what was read last holds on, and the log tells
// once that it does, and once when it need not any more; no link has to break.
func TestSecurity_failedRotationIsTold(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	first, second := strings.Repeat("a", 64), strings.Repeat("b", 65)
	write(first)
	var text bytes.Buffer
	s := newPeerSecurity(config.Config{SecretFile: path}, hclog.New(&hclog.LoggerOptions{Output: &text}))
	holds := func(want string) {
		t.Helper()
		if got, err := s.Secrets(); err != nil || len(got) == 0 || string(got[0]) != want {
			t.Errorf("the secret is %q (%v), want %q", got, err, want)
		}
	}
	holds(first)
	for _, row := range []struct {
		name         string
		change       func()
		faults, ends int
		secret       string
	}{
		{"too short a secret", func() { write("short") }, 1, 0, first},
		{"a new one", func() { write(second) }, 1, 1, second},
		{"none", func() { os.Remove(path) }, 2, 1, second},
		{"one again", func() { write(first) }, 2, 2, first},
	} {
		row.change()
		for range 3 {
			if err := s.rejected(); (err != nil) != (row.faults > row.ends) {
				t.Errorf("%s: rejected with %v", row.name, err)
			}
		}
		if faults, ends := strings.Count(text.String(), "[ERROR]"), strings.Count(text.String(), "can be read again"); faults != row.faults || ends != row.ends {
			t.Errorf("%s: told %d times, and %d times that it is over; want %d and %d:\n%s", row.name, faults, ends, row.faults, row.ends, text.String())
		}
		holds(row.secret)
	}
}

// Open links outlive a renewal, so only the log shows in time that other nodes will refuse the certificate.
func TestSecurity_warnsOfACertificateWithoutClientUsage(t *testing.T) {
	r := newRotating(t)
	complete, errComplete := r.authority.Issue("ours", "n1", nil, time.Now(), time.Hour)
	serverOnly, errServer := r.authority.IssueServer([]string{"n1"}, time.Now(), time.Hour)
	if errComplete != nil || errServer != nil {
		t.Fatal(errComplete, errServer)
	}
	r.write("ca.crt", r.authority.CertPEM)
	c := config.Config{NodeCert: filepath.Join(r.dir, "n1.crt"), NodeKey: filepath.Join(r.dir, "n1.key"), NodeCA: filepath.Join(r.dir, "ca.crt")}
	var text bytes.Buffer
	s := newPeerSecurity(c, hclog.New(&hclog.LoggerOptions{Output: &text}))
	for warnings, pair := range []link.Pair{complete, serverOnly} {
		r.write("n1.crt", pair.CertPEM)
		r.write("n1.key", pair.KeyPEM)
		for range 3 {
			if err := s.rejected(); err != nil {
				t.Fatal(err)
			}
		}
		if got := strings.Count(text.String(), "[WARN]"); got != warnings {
			t.Errorf("%d warnings, want %d:\n%s", got, warnings, &text)
		}
	}
}

func TestSecurity_missingFileIsNamed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	s := newPeerSecurity(config.Config{SecretFile: path}, hclog.NewNullLogger())
	if got, err := s.Secrets(); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("without its file the secret is %q (%v), want an error that names %s", got, err, path)
	}
}

// A node of 0.10 whose file has a UTF-8 byte-order mark signs with the mark before its first secret.
// It accepts each secret with and without the mark.
func TestReadSecrets_marks(t *testing.T) {
	newer, older := strings.Repeat("a", 64), strings.Repeat("b", 64)
	windows := newer + "\r\n" + older + "\r\n"
	for _, row := range []struct{ name, text string }{
		{"clean", newer + "\n" + older + "\n"},
		{"CRLF", windows},
		{"marked", usertext.ByteOrderMark + windows},
		{"UTF-16", "\xFF\xFE" + strings.Join(strings.Split(windows, ""), "\x00") + "\x00"},
	} {
		path := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(path, []byte(row.text), 0o600); err != nil {
			t.Fatal(err)
		}
		secrets, err := readSecrets(path)
		if err != nil || len(secrets) != 4 || string(secrets[0]) != newer {
			t.Errorf("%s: %q, %v, want %q first", row.name, secrets, err, newer)
		}
		for _, want := range []string{newer, older, usertext.ByteOrderMark + newer, usertext.ByteOrderMark + older} {
			if !slices.ContainsFunc(secrets, func(s []byte) bool { return string(s) == want }) {
				t.Errorf("%s: %q is not believed", row.name, want)
			}
		}
	}
}
