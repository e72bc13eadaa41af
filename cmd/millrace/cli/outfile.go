package cli

import (
	"cmp"
	"io"
	"os"
	"path/filepath"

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
	file, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".partial-")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name()) // fails after the rename
	if err := cmp.Or(fill(file), file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), path)
}
