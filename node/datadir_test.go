package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/node/config"
)

// Each row says in which second a node last ran in the chosen folder and in the package's; 0 is never.
func TestCheckDataDir_refusesToLeaveNewerDataBehind(t *testing.T) {
	folder := func(second int64) string {
		dir := t.TempDir()
		if second == 0 {
			return dir
		}
		store := filepath.Join(dir, raftstore.Folder, raftstore.File)
		if err := errors.Join(os.WriteFile(filepath.Join(dir, identity.File), nil, 0o600), os.Mkdir(filepath.Dir(store), 0o700),
			os.WriteFile(store, nil, 0o600), os.Chtimes(store, time.Time{}, time.Unix(second, 0))); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	for _, row := range []struct {
		name             string
		chosen, packaged int64
		want             string
	}{
		{"a new machine", 0, 0, "<nil>"},
		{"moved", 100, 0, "<nil>"},
		{"not moved", 0, 100, "holds no node"},
		{"copied by a tool that rounds times", 99, 100, "<nil>"},
		{"copied, and used since", 200, 100, "<nil>"},
		{"copied, and the original used since", 100, 200, "has run since"},
	} {
		err := checkDataDir(config.Config{DataDir: folder(row.chosen), DefaultDataDir: folder(row.packaged)})
		if !strings.Contains(fmt.Sprint(err), row.want) {
			t.Errorf("%s: %v, want %s", row.name, err, row.want)
		}
	}
}
