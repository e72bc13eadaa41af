package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/node/config"
)

// copySlack is how much older than its original a copy may look, because some tools round times.
const copySlack = 2 * time.Second

// checkDataDir keeps a node from beginning anew, or from an old copy, while its data is in the
// package's folder. Release 0.2 ran there whatever its settings file said.
func checkDataDir(c config.Config) error {
	if info, err := os.Stat(c.DataDir); err == nil && !info.IsDir() {
		return fmt.Errorf("data.dir: %s is not a folder", c.DataDir)
	}
	if c.DefaultDataDir == "" {
		return nil
	}
	_, here := identityFile(c.DataDir)
	if _, there := identityFile(c.DefaultDataDir); there == nil && errors.Is(here, fs.ErrNotExist) {
		return fmt.Errorf("data.dir: %s holds no node, but %s does; move the contents of %[2]s to %[1]s, or remove the setting", c.DataDir, c.DefaultDataDir)
	}
	if here == nil && lastUsed(c.DefaultDataDir).After(lastUsed(c.DataDir).Add(copySlack)) {
		return fmt.Errorf("data.dir: %s holds a node, but the one in %s has run since; empty the folder that is out of date, "+
			"and keep the other one's contents in %[1]s", c.DataDir, c.DefaultDataDir)
	}
	return nil
}

// lastUsed returns when a node last wrote its metadata, as it does at every start. It is zero if none did.
func lastUsed(dir string) time.Time {
	info, err := os.Stat(filepath.Join(dir, raftstore.Folder, raftstore.File))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

func identityFile(dir string) (fs.FileInfo, error) { return os.Stat(filepath.Join(dir, identity.File)) }

// chooseDataDir warns if both folders hold a node, because one of them is out of date.
func (n *Node) chooseDataDir(context.Context) error {
	c := &n.config
	if err := checkDataDir(*c); err != nil || c.DefaultDataDir == "" {
		return err
	}
	here, errHere := identityFile(c.DataDir)
	if there, err := identityFile(c.DefaultDataDir); err == nil && errHere == nil && !os.SameFile(here, there) {
		n.log.Warn("the default data directory holds a node too, and is not used; empty it if it is an old copy", "data", c.DataDir, "default", c.DefaultDataDir)
	}
	return nil
}
