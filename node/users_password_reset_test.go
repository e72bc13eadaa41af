package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
)

func dirOfANode(t *testing.T) string {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, identity.File), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestReset_requests(t *testing.T) {
	const good = `{"id": "1", "user": "ada", "hash": "h"}`
	long := time.Now().Add(-2 * resetLife)
	for _, row := range []struct {
		name, text string
		then       func(path string) error
		taken      bool
	}{
		{name: "a good one", text: good, taken: true},
		{name: "empty, as after a power loss"},
		{name: "cut off", text: good[:20]},
		{name: "without a hash", text: `{"id": "1", "user": "ada"}`},
		{name: "left by a killed command", text: good, then: func(path string) error { return os.Chtimes(path, long, long) }},
		{name: "another user's", text: good, then: func(path string) error { return os.Chown(path, 12345, -1) }},
		{name: "a link", text: good, then: func(path string) error { return errors.Join(os.Rename(path, path+"2"), os.Symlink(path+"2", path)) }},
		{name: "a pipe", then: func(path string) error { return errors.Join(os.Remove(path), syscall.Mkfifo(path, 0o600)) }},
	} {
		t.Run(row.name, func(t *testing.T) {
			dir := dirOfANode(t)
			path := filepath.Join(dir, resetRequestFile)
			err := os.WriteFile(path, []byte(row.text), 0o600)
			if row.then != nil {
				err = errors.Join(err, row.then(path))
			}
			if errors.Is(err, fs.ErrPermission) {
				t.Skip("this needs root")
			} else if err != nil {
				t.Fatal(err)
			}
			if request, err := takeResetRequest(dir); (err == nil) != row.taken {
				t.Errorf("%+v, %v", request, err)
			}
			if _, err := takeResetRequest(dir); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the request is still there: %v", err)
			}
		})
	}
}

func TestReset_withoutANodeLeavesNothing(t *testing.T) {
	dir := dirOfANode(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := ResetPassword(ctx, dir, "ada", "h")
	if left, _ := os.ReadDir(dir); !errors.Is(err, ErrResetUnanswered) || len(left) != 1 {
		t.Errorf("%v, and the directory holds %v", err, left)
	}
}

func TestReset_promotesOnlyIfNobodyCanAdminister(t *testing.T) {
	for hash, promoted := range map[string]bool{"h": false, "": true} {
		view := catalog.New()
		for _, user := range []*catalog.PutUser{{Name: "root", Hash: hash, Tags: []string{catalog.AdministratorTag}}, {Name: "app"}} {
			view, _, _ = view.Do(catalog.Command{Body: user})
		}
		if tags, err := tagsAfterReset(view, "app"); err != nil || (tags != nil) != promoted {
			t.Errorf("root has the hash %q: app gets %v, %v", hash, tags, err)
		}
	}
}

func TestReset_refusesANameThatIsNotText(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := ResetPassword(ctx, dirOfANode(t), "\xff", "h"); !errors.Is(err, catalog.ErrUserMissing) {
		t.Errorf("got %v", err)
	}
}
