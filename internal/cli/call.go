package cli

import (
	"net/url"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/cli/command"
	"github.com/millrace/millrace/internal/cli/output"
	"github.com/millrace/millrace/internal/cli/remote"
	"github.com/millrace/millrace/internal/cli/terminal"
)

// apiFlags are the flags of every command that calls the HTTP API and prints the result.
type apiFlags struct {
	remote.API
	format string
}

func (l *apiFlags) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	l.API.AddFlags(cmd.Flags(), t)
	command.AddFormat(cmd, &l.format)
}

// done prints the result of a change: text for people, or value in the format of -o.
func (l *apiFlags) done(value any, text string, args ...any) error {
	return output.Printf(l.Terminal.Out, l.format, value, text, args...)
}

// printList fetches a list from path, and prints the cells that row returns for each entry.
func printList[T any](cmd *cobra.Command, l *apiFlags, path string, out *output.Listing, row func(T) []any) error {
	var list []T
	if err := l.Call(cmd.Context(), "GET", path, nil, &list); err != nil {
		return err
	}
	for _, entry := range list {
		out.Add(entry, row(entry)...)
	}
	return out.Print(l.Terminal.Out, l.format)
}

// streamFlags add --vhost, for the commands about streams and super streams.
type streamFlags struct {
	apiFlags
	vhost string
}

func (q *streamFlags) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	q.apiFlags.addFlags(cmd, t)
	cmd.Flags().StringVar(&q.vhost, "vhost", "/", "virtual host")
}

// withVHost narrows the path of a list to one virtual host, if --vhost names one.
func (q *streamFlags) withVHost(cmd *cobra.Command, path string) string {
	if !cmd.Flags().Changed("vhost") {
		return path
	}
	return path + "?vhost=" + url.QueryEscape(q.vhost)
}

// replicaFlags add --node, which selects one replica.
type replicaFlags struct {
	streamFlags
	node string
}

func (q *replicaFlags) addFlags(cmd *cobra.Command, t *terminal.Terminal, byDefault string) {
	q.streamFlags.addFlags(cmd, t)
	cmd.Flags().StringVar(&q.node, "node", "", "the replica on this node; without it "+byDefault)
}

// withNode adds the node to a path of the API.
func (q *replicaFlags) withNode(path string) string {
	if q.node == "" {
		return path
	}
	return path + "?node=" + url.QueryEscape(q.node)
}

// destructiveFlags add --yes and --dry-run to the commands that overwrite or delete references.
type destructiveFlags struct {
	streamFlags
	yes, dry bool
}

func (c *destructiveFlags) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	c.streamFlags.addFlags(cmd, t)
	cmd.Flags().BoolVar(&c.yes, "yes", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&c.dry, "dry-run", false, "say what would be done, and do nothing")
}

// confirm prompts the user unless --yes is set.
func (c *destructiveFlags) confirm(warning, name string) error {
	if c.yes {
		return nil
	}
	return terminal.Confirm(c.Terminal, warning, name)
}
