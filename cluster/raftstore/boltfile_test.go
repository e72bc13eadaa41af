package raftstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// A store that was truncated anywhere is refused by name, or opened as a whole; bbolt
// alone would end the process by a signal.
func TestStore_truncation(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, hclog.NewNullLogger(), func(error) {})
	if err != nil {
		t.Fatal(err)
	}
	for i := uint64(1); i <= 20; i++ {
		if err := s.Logs.StoreLog(&raft.Log{Index: i, Term: 1, Data: make([]byte, 3000)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, Folder, File)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	refused := 0
	for size := len(good); size > 0; size -= 4096 {
		if err := os.WriteFile(path, good[:size], 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := Open(dir, hclog.NewNullLogger(), func(error) {})
		if err != nil {
			refused++
			if size > 2*4096 && !errors.Is(err, errStoreTruncated) {
				t.Errorf("%d of %d bytes: %v", size, len(good), err)
			}
			continue
		}
		if last, err := s.Logs.LastIndex(); err != nil || last != 20 || refused > 0 {
			t.Errorf("%d of %d bytes: opened, with %d entries, %v", size, len(good), last, err)
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	}
	if refused < 5 {
		t.Errorf("only %d truncated files were refused", refused)
	}
}
