package backups

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/segstore/vfs"
)

// elsewhere matches what other tools take for a URL or for a path on another machine.
var elsewhere = regexp.MustCompile(`^[^/]+:/`)

// withPath checks for count arguments, of which the one at an index is a local path.
func withPath(count, at int) cobra.PositionalArgs {
	return cobra.MatchAll(command.Arguments(count, count), func(_ *cobra.Command, args []string) error {
		switch path := args[at]; {
		case elsewhere.MatchString(path):
			return terminal.Usage("%s is not a path on this machine", path).Because("backups and exports are local files").
				Suggest("use a local path, and copy it with a tool such as rclone or rsync", shell.Words("./"+path)+"    if a local folder has that name")
		case path == "-":
			return terminal.Usage("- is not a regular file or a folder").Because("the command reads its files twice, so it can't use a pipe")
		}
		return nil
	})
}

// withPathOrURL checks for one argument, which is a local path or the URL of a bucket.
func withPathOrURL(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && objects.IsURL(args[0]) {
		return nil
	}
	return withPath(1, 0)(cmd, args)
}

// checkDestination refuses a folder that can't be written, or lacks the free space for so many bytes.
// The files that an interrupted run has left count as written.
func (s *session) checkDestination(folder string, bytes uint64, left ...string) error {
	const writeAndSearch = 0o3
	if err := syscall.Access(folder+"/", writeAndSearch); err != nil {
		return &fs.PathError{Op: "write to", Path: folder, Err: err}
	}
	for _, path := range left {
		if info, err := os.Lstat(path); err == nil {
			bytes -= min(bytes, uint64(info.Size()))
		}
	}
	// Some network file systems report no size at all.
	free, errFree := vfs.OS{}.FreeSpace(folder)
	total, errTotal := vfs.OS{}.Capacity(folder)
	if cmp.Or(errFree, errTotal) != nil || total == 0 || bytes <= free || s.skipSpaceCheck {
		return nil
	}
	return terminal.Fail(terminal.Unsafe, "the messages don't fit: they need %s, and %s has %s free", output.Size(bytes), folder, output.Size(free)).
		Suggest("delete older copies, or choose another disk", skipSpaceCheck)
}

// existingPart returns the path itself, or else its nearest parent that exists.
func existingPart(path string) string {
	for {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
			return path
		}
		path = filepath.Dir(path)
	}
}
