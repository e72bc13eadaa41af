package cli

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// A file of profiles may have the largest size, but not one byte more.
func TestLoadProfiles_limit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "profiles.toml")
	for _, size := range []int{profileBytesMax, profileBytesMax + 1} {
		if err := os.WriteFile(path, bytes.Repeat([]byte("#"), size), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := loadProfiles(&terminal.Terminal{Getenv: func(string) string { return path }}); (err == nil) != (size == profileBytesMax) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

func TestSave_followsSymbolicLink(t *testing.T) {
	target, link := filepath.Join(t.TempDir(), "target"), filepath.Join(t.TempDir(), "link")
	f := &profileFile{Current: "prod", path: link}
	if err := errors.Join(os.WriteFile(target, nil, 0o600), os.Symlink(target, link), f.save()); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(target); !bytes.Contains(text, []byte("prod")) {
		t.Errorf("the link's target holds %q: %v", text, err)
	}
}
