package cli

import (
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// clientFlags are the flags of the commands about connected clients.
type clientFlags struct {
	vhostCall
	node string
}

func (c *clientFlags) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	c.vhostCall.addFlags(cmd, t)
	command.AnyVHost(cmd)
	cmd.Flags().StringVar(&c.node, "node", "", "only those connected to this node")
}

// path returns an API path with --node applied.
func (c *clientFlags) path(of string) string {
	if c.node == "" {
		return "/api/v1/" + of
	}
	return "/api/v1/" + of + "?node=" + url.QueryEscape(c.node)
}

// excludes reports whether --vhost filters out this virtual host.
func (c *clientFlags) excludes(cmd *cobra.Command, vhost string) bool {
	return cmd.Flags().Changed("vhost") && vhost != c.vhost
}

// printClients fetches and prints a list of clients to which all nodes contribute. It leaves out an entry whose row
// is nil. After printing, it fails if some nodes are missing from the list.
func printClients[T any](cmd *cobra.Command, c *clientFlags, of string, out *output.Listing, row func(T) []any) error {
	var all admin.Across[T]
	if err := c.Call(cmd.Context(), "GET", c.path(of), nil, &all); err != nil {
		return err
	}
	for _, entry := range all.Items {
		if cells := row(entry); cells != nil {
			out.Add(entry, cells...)
		}
	}
	if err := c.print(out); err != nil || len(all.Unknown) == 0 {
		return err
	}
	return terminal.Fail(terminal.Degraded, "the list is incomplete, because it lacks the answer of %s", strings.Join(all.Unknown, "; ")).Suggest("millrace cluster members")
}
