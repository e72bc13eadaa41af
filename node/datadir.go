package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/node/config"
)

// checkDataDir keeps a node from beginning anew while its data is in the package's folder. Release
// 0.2 ran there whatever its settings file said.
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
	return nil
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
