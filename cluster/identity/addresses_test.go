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

func TestBook_followsTheLastAnnouncement(t *testing.T) {
	b, err := OpenAddressBook(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	b.Put("n2", Peer{Address: "right:7081", Disk: "own", Version: 3})
	for _, step := range []struct{ disk, announced, want string }{
		{"own", "mistyped:7081", "mistyped:7081"},
		{"other", "right:7081", "mistyped:7081"},
		{"own", "", "mistyped:7081"},
		{"own", "right:7081", "right:7081"},
	} {
		b.Announce("n2", step.disk, step.announced)
		if got := b.Address("n2"); got != step.want {
			t.Errorf("after %+v, the address is %s", step, got)
		}
	}
}
