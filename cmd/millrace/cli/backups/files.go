package backups

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
)

// Backups hold messages and password hashes, so only their owner may read them.
const (
	filePerm   = 0o600
	folderPerm = 0o700
)

// openLocked opens or creates a private file that no other command is writing.
func openLocked(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|syscall.O_NOFOLLOW, filePerm)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		err = terminal.Fail(terminal.Conflict, "another command is using %s", path).Suggest("wait until it has finished")
	}
	if err == nil {
		err = file.Chmod(filePerm)
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

func renameDurably(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return vfs.OS{}.SyncDir(filepath.Dir(to))
}

// interruptible lets Ctrl-C end the reading of a large file.
type interruptible struct {
	ctx context.Context
	io.Reader
}

func (r interruptible) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(p)
}

// scanFile checks the exported stream file at path, passes its chunks up to the time until to visit, and returns the
// stream's state at that time.
func scanFile(ctx context.Context, path string, until chunk.Timestamp, visit func(*archive.Chunk) error) (*archive.Contents, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, terminal.Usage("%s is not a regular file", path).
			Suggest("millrace restore FOLDER    for the folder of a backup", "for a stream of RabbitMQ, give the folder with its *"+segmentSuffix+" files")
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	start := make([]byte, 8)
	n, _ := file.ReadAt(start, 0) // Scan reports a short or unreadable file
	if err := usertext.OtherFormat(start[:n]); err != nil {
		return nil, terminal.Fail(terminal.Failed, "%s, %w", path, err)
	}
	contents, err := archive.Scan(interruptible{ctx, file}, until, visit)
	return contents, inFile(path, err)
}

// inFile adds the file's name to a format error.
func inFile(path string, err error) error {
	if _, ok := errors.AsType[*archive.FormatError](err); ok {
		return terminal.Fail(terminal.Failed, "%s, %w", path, err).Suggest("use another copy of the file, or an older backup")
	}
	return err
}
