package hosting

import (
	"errors"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// A copy goes to an undelete or to a short disk, never to both.
func TestKeeper_holdAndDiscardExcludeEachOther(t *testing.T) {
	store, err := segstore.NewStore(segstore.Options{FS: vfstest.NewMem(), Dir: "data"})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if err := errors.Join(store.Create("held", 1), store.Create("going", 2)); err != nil {
		t.Fatal(err)
	}
	held, going, missing := catalog.Deletion{Stream: 1}, catalog.Deletion{Stream: 2}, catalog.Deletion{Stream: 3}
	k := NewKeeper(KeeperConfig{Store: store})
	k.discarding = going
	if copies := k.Copies([]catalog.Deletion{held, going, missing}, true); len(copies) != 1 || copies[0].Stream != held.Stream {
		t.Errorf("the node offers %+v", copies)
	}
	if err := k.discard(held); !errors.Is(err, ErrUndeleted) {
		t.Errorf("discarding a held copy: %v", err)
	}
}
