package command

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// Deletion holds the flags of a command that deletes messages.
type Deletion struct {
	Yes, DryRun, Now bool
	// Outlook returns the sentence that says whether the cluster can undo a deletion.
	Outlook func() (string, error)
}

// Final ends the prompt for a deletion that can't be undone.
const Final = "This can't be undone."

// AddFlags declares --yes, --dry-run and --now.
func (d *Deletion) AddFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&d.Yes, "yes", false, "do not ask for confirmation")
	flags.BoolVar(&d.DryRun, "dry-run", false, "show what would be deleted, and change nothing")
	flags.BoolVar(&d.Now, "now", false, "delete permanently: free the space now, and allow no undelete")
}

// Query returns what --now adds to the path of the call.
func (d *Deletion) Query() string {
	if d.Now {
		return "?now=true"
	}
	return ""
}

// Confirm says what happens and whether it can be undone, and has the user type the name.
func (d *Deletion) Confirm(t *terminal.Terminal, what, name string) (err error) {
	if d.Yes {
		return nil
	}
	outlook := Final
	if !d.Now {
		if outlook, err = d.Outlook(); err != nil {
			return err
		}
	}
	return terminal.Confirm(t, what+" "+outlook, name)
}

// Run has the user confirm, calls remove and prints the result. contents says what is lost with
// name. A warning is shown even with --yes.
func (d *Deletion) Run(t *terminal.Terminal, format, name, contents, warning string, remove func() error) error {
	if warning != "" {
		fmt.Fprintln(t.Err, warning)
	}
	if d.DryRun {
		return output.Printf(t.Out, format, map[string]string{"would_delete": name}, "would delete %s with its %s\n", name, contents)
	}
	if err := d.Confirm(t, terminal.Sprintf("This deletes %s with its %s.", name, contents), name); err != nil {
		return err
	}
	if err := remove(); err != nil {
		return err
	}
	return output.Printf(t.Out, format, map[string]string{"deleted": name}, "deleted %s\n", name)
}

// Contents describes the messages that a deletion loses.
func Contents(known bool, messages, userBytes uint64) string {
	if !known {
		return "messages, which can't be counted while nodes are down"
	}
	return fmt.Sprintf("%s (%s)", output.Plural(messages, "message"), output.Size(userBytes))
}
