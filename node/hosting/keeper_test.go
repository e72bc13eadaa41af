package hosting

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/vfs"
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

// A deleted stream's folder is empty, but a start has left records of it waiting.
func TestKeeper_waitingRecordsCountAsMessages(t *testing.T) {
	dir := t.TempDir()
	streams := []*catalog.Stream{{VHost: "/", Name: "empty", Incarnation: 1}, {VHost: "/", Name: "waits", Incarnation: 2}}
	store, err := segstore.NewStore(segstore.Options{FS: vfs.OS{}, Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	retainedDir := filepath.Join(dir, "journal", "waiting.0")
	err = errors.Join(
		store.Create("empty", 1), store.Create("waits", 2), store.Close(),
		os.Mkdir(retainedDir, 0o700), os.WriteFile(filepath.Join(retainedDir, streams[1].Incarnation.String()), nil, 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}
	if store, err = segstore.NewStore(segstore.Options{FS: vfs.OS{}, Dir: dir}); err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	k := NewKeeper(KeeperConfig{Store: store})
	for _, s := range streams {
		if got := k.hasMessages(s); got != (s.Name == "waits") {
			t.Errorf("%s has messages: %v", s.Name, got)
		}
	}
}
