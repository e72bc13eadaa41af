package cluster

import (
	"errors"
	"os"
	"testing"

	"github.com/millrace/millrace/cluster/identity"
)

// TestSaveBook_anotherDirectory: another directory lies in the place of a running node's. It
// may be another node's, so this one writes nothing there.
func TestSaveBook_anotherDirectory(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		s := newTestbed(t).gather("n1", "n2")[0]
		if err := errors.Join(os.Rename(s.dir, s.dir+".away"), os.Mkdir(s.dir, 0o700)); err != nil {
			t.Fatal(err)
		}
		s.addresses.Put("n3", identity.Peer{Address: "there:7081", Disk: identity.NewID(), Version: 9})
		s.local.SaveAddresses()
		found, err := os.ReadDir(s.dir)
		if err != nil || len(found) > 0 {
			t.Errorf("the other directory has %v, %v", found, err)
		}
	})
}
