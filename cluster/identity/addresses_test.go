package identity

import (
	"os"
	"testing"
)

// TestBook_flippedBits: a member's entry that is damaged is forgotten.
func TestBook_flippedBits(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b, err := OpenAddressBook(dir)
	if err != nil {
		t.Fatal(err)
	}
	want := Peer{Address: "there:7081", Disk: NewID(), Version: 3}
	b.Put("n2", want)
	if err := b.Save(func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(b.path)
	if err != nil {
		t.Fatal(err)
	}
	for bit := range 8 * len(text) {
		text[bit/8] ^= 1 << (bit % 8)
		if err := os.WriteFile(b.path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		text[bit/8] ^= 1 << (bit % 8)
		damaged, err := OpenAddressBook(dir)
		if err != nil {
			t.Fatal(err)
		}
		for node, e := range damaged.Peers() {
			if node != "n2" || e != want {
				t.Errorf("bit %d: %s is at %+v", bit, node, e)
			}
		}
	}
}
