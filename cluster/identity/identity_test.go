package identity

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestIdentity_everyFlippedBit: whichever bit of node.json flips, the file is taken
// for damaged, or says the same as before.
func TestIdentity_everyFlippedBit(t *testing.T) {
	t.Parallel()
	id := Identity{Format: 1, Node: "n3", Cluster: NewID(), Disk: NewID(), Since: 77, Together: true, Change: 5}
	text, err := id.encode()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decode(text); err != nil || got != id {
		t.Fatalf("%+v, %v", got, err)
	}
	for bit := range 8 * len(text) {
		text[bit/8] ^= 1 << (bit % 8)
		if got, err := decode(text); err == nil && got != id || err != nil && !errors.Is(err, errDamaged) {
			t.Errorf("bit %d of %s: %+v, %v", bit, text, got, err)
		}
		text[bit/8] ^= 1 << (bit % 8)
	}
	for length := range text {
		if got, err := decode(text[:length]); err == nil && got != id {
			t.Errorf("%d bytes of %s: %+v", length, text, got)
		}
	}
}

// TestIdentity_ofTheFirstRelease: it wrote no checksum, and may write again after a
// downgrade.
func TestIdentity_ofTheFirstRelease(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	old := []byte(`{
  "format": 1,
  "node": "n1",
  "cluster": "c",
  "disk": "d",
  "together": true
}
`)
	write := func(text []byte) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, File), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := Identity{Format: 1, Node: "n1", Cluster: "c", Disk: "d", Together: true, Change: 1}
	for range 2 { // the second time beside a copy
		write(old)
		id, err := Open(dir, "n1", false, 0)
		if err != nil || id != want {
			t.Fatalf("%+v, %v", id, err)
		}
		if kept, err := readFile(filepath.Join(dir, copyFile)); err != nil || kept != want {
			t.Fatalf("the copy: %+v, %v", kept, err)
		}
		want.Change++
	}
	// An even older one would found the cluster again, with its first user.
	write([]byte(`{"format": 1, "node": "n1", "cluster": "c", "disk": "d", "founding": true}`))
	if id, err := Open(dir, "n1", false, 0); err != nil || id.Founding {
		t.Errorf("from before the founding: %+v, %v", id, err)
	}
}

// TestIdentity_olderFile: a file from an earlier moment of the same directory does
// not count, whether it was put back or a crash has left it.
func TestIdentity_olderFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	id, err := Open(dir, "n1", false, 0)
	if err != nil {
		t.Fatal(err)
	}
	founding, err := os.ReadFile(filepath.Join(dir, File))
	if err != nil {
		t.Fatal(err)
	}
	id.Founding = false
	if err := id.Write(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, File), founding, 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Open(dir, "n1", false, 0); err != nil || got.Founding || got.Disk != id.Disk {
		t.Errorf("%+v, %v", got, err)
	}
}
