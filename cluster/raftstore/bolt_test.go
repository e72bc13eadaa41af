package raftstore

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// releasedEntry is what releases 0.1 to 0.4 write for the entry of the test.
const releasedEntry = "86aa417070656e6465644174af010000000edce5e80000000005ffffa444617461a464617461aa457874656e73696f6e73c0a5496e64657807a45465726d02a45479706504"

func TestBolt_keepsTheFormatOfTheReleases(t *testing.T) {
	path := filepath.Join(t.TempDir(), File)
	s, err := openBolt(path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if _, err := s.GetUint64([]byte("CurrentTerm")); err == nil || err.Error() != "not found" {
		t.Errorf("a missing key gives %v", err)
	}
	entry := raft.Log{Index: 7, Term: 2, Type: raft.LogBarrier, Data: []byte("data"), AppendedAt: time.Unix(1700000000, 5).UTC()}
	var got raft.Log
	if err := errors.Join(s.StoreLog(&entry), s.SetUint64([]byte("CurrentTerm"), 2), s.GetLog(7, &got)); err != nil || fmt.Sprint(got) != fmt.Sprint(entry) {
		t.Fatalf("read %v: %v", got, err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	file, err := bbolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	_ = file.View(func(tx *bbolt.Tx) error {
		value, term := tx.Bucket([]byte("logs")).Get([]byte("\x00\x00\x00\x00\x00\x00\x00\x07")), tx.Bucket([]byte("conf")).Get([]byte("CurrentTerm"))
		if got := fmt.Sprintf("%x %x", value, term); got != releasedEntry+" 0000000000000002" {
			t.Errorf("the file has %s", got)
		}
		return nil
	})
}
