package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"syscall"

	"github.com/millrace/millrace/cluster/raftstore"
)

// KeepOwner gives the identity and the raft store back to the node's user, after root has
// written them while the node was stopped. That user is the owner of raft's database, which
// no write replaces. So a repeated command also mends what an interrupted one has left.
func KeepOwner(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	root, err := os.OpenRoot(dir) // a link must not lead root out of the directory
	if err != nil {
		return err
	}
	defer root.Close()
	database, err := os.Stat(path.Join(dir, raftstore.Folder, raftstore.File))
	if err != nil {
		return err
	}
	owner := database.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil
	}
	give := func(name string, _ fs.DirEntry, err error) error {
		if err == nil {
			err = root.Lchown(name, int(owner.Uid), int(owner.Gid))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("give the files in %s back to user %d: %w", dir, owner.Uid, err)
		}
		return nil
	}
	return errors.Join(give(File, nil, nil), give(copyFile, nil, nil), fs.WalkDir(root.FS(), raftstore.Folder, give))
}
