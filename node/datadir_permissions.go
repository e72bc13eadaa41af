package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/segstore/segfile"
)

// forOthers are the permissions of everybody but a file's owner.
const forOthers fs.FileMode = 0o077

// errModeless means that the file system, such as FAT, ignores changes of permissions.
var errModeless = errors.New("the file system ignores changes of permissions")

// closeToOthers removes other users' access to the data directory, which holds every
// message. A failure is only a warning, because container volumes often belong to root and
// grant access by group.
func closeToOthers(dir string, log hclog.Logger) {
	folders, shared, err := nodeFolders(dir)
	if err != nil {
		log.Warn("other users may be able to read the messages: the data directory's permissions are unknown", "data", dir, "error", err)
		return
	}
	var open []error
	for _, folder := range folders {
		was, err := closeFolder(folder)
		if err != nil {
			open = append(open, err)
		} else if was != 0 {
			log.Info("other users can't open this folder any more", "folder", folder, "permissions_before", was.String())
		}
	}
	if len(open) > 0 {
		log.Warn("other users can open these folders, and the node can't change that; give them to the node's user (chown), or mount the volume for it alone",
			"data", dir, "error", errors.Join(open...))
	}
	if shared {
		log.Info("the data directory has folders of others too and keeps its permissions; the node's own folders in it are closed", "data", dir)
	}
}

// nodeFolders returns the folders to restrict. It leaves out the data directory itself if
// others share it, as with /tmp or a home directory.
func nodeFolders(dir string) (folders []string, shared bool, err error) {
	info, err := os.Stat(dir)
	if err != nil {
		return nil, false, err
	}
	found, err := os.ReadDir(dir)
	if err != nil {
		return nil, false, err
	}
	own := append(segfile.Folders(), "raft")
	shared = info.Mode()&fs.ModeSticky != 0
	for _, e := range found {
		switch {
		case slices.Contains(own, e.Name()):
			folders = append(folders, filepath.Join(dir, e.Name()))
		case e.IsDir() && e.Name() != "lost+found":
			shared = true
		}
	}
	if !shared {
		folders = append([]string{dir}, folders...)
	}
	return folders, shared && info.Mode()&forOthers != 0, nil
}

// closeFolder restricts a folder to its owner. It returns the previous mode, or 0 if nothing
// had to change.
func closeFolder(folder string) (was fs.FileMode, err error) {
	info, err := os.Stat(folder)
	if err != nil || info.Mode()&forOthers == 0 {
		return 0, err
	}
	if err := os.Chmod(folder, info.Mode()&^forOthers); err != nil {
		return 0, err
	}
	now, err := os.Stat(folder)
	if err == nil && now.Mode()&forOthers != 0 {
		err = fmt.Errorf("%s: %w (%s)", folder, errModeless, now.Mode())
	}
	return info.Mode(), err
}
