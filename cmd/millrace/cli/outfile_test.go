package cli

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

// A write replaces the file only if it succeeds, makes it private, and leaves nothing beside it.
func TestOutFile_replacesWholeOrNotAtAll(t *testing.T) {
	for _, row := range []struct {
		failure error
		want    string
		mode    os.FileMode
	}{{nil, "new", 0o600}, {io.ErrUnexpectedEOF, "old", 0o644}} {
		dir := t.TempDir()
		path := filepath.Join(dir, "out")
		if err := errors.Join(os.WriteFile(path, []byte("old"), 0o600), os.Chmod(path, 0o644)); err != nil {
			t.Fatal(err)
		}
		err := (&outFile{overwrite: true}).write(path, func(w io.Writer) error {
			_, err := io.WriteString(w, "new")
			return errors.Join(err, row.failure)
		})
		got, _ := os.ReadFile(path)
		if !errors.Is(err, row.failure) || string(got) != row.want {
			t.Fatalf("got %q and %v, want %q and %v", got, err, row.want, row.failure)
		}
		if info, _ := os.Stat(path); info.Mode() != row.mode {
			t.Errorf("the %s file has mode %v, want %v", row.want, info.Mode(), row.mode)
		}
		if entries, _ := os.ReadDir(dir); len(entries) != 1 {
			t.Errorf("the folder holds %v", entries)
		}
	}
}
