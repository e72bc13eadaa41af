package cli

import (
	"io"
	"os"
	"path/filepath"

	"github.com/google/renameio/v2"
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// An outFile is the FILE that a command writes. Only its owner may read it. It gets its name
// when it is complete.
type outFile struct{ overwrite bool }

func (o *outFile) addFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.overwrite, "overwrite", false, "replace FILE if it exists")
}

func (o *outFile) write(path string, fill func(io.Writer) error) error {
	switch info, err := os.Lstat(path); {
	case err == nil && !info.Mode().IsRegular():
		return terminal.Usage("%s is not a regular file", path)
	case err == nil && !o.overwrite:
		return terminal.Fail(terminal.Conflict, "%s exists", path).Suggest("choose another file, or add --overwrite")
	}
	file, err := renameio.NewPendingFile(path, renameio.WithTempDir(filepath.Dir(path)), renameio.WithPermissions(0o600))
	if err != nil {
		return err
	}
	defer func() { _ = file.Cleanup() }() // it does nothing after the file is in place
	if err := fill(file); err != nil {
		return err
	}
	return file.CloseAtomicallyReplace()
}
