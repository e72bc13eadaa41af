package profile

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/terminal"
)

func TestLoad_limit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "profiles.toml")
	for _, size := range []int{fileBytesMax, fileBytesMax + 1} {
		if err := os.WriteFile(path, bytes.Repeat([]byte("#"), size), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := load(&terminal.Terminal{Getenv: func(string) string { return path }}); (err == nil) != (size == fileBytesMax) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}
