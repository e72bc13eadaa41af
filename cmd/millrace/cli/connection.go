package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func connectionCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("connection", "list and close client connections",
		command.Examples(
			"millrace connection list", "all clients, and the node that each is connected to",
			"millrace connection close 10.0.0.7:51234", "by the client's address"),
		connectionList(t), connectionClose(t))
}

func connectionList(t *terminal.Terminal) *cobra.Command {
	var c clientFlags
	cmd := &cobra.Command{
		Use: "list", Short: "list the clients of all nodes", Args: command.Arguments(0, 0),
		Long:    "Lists the clients of all nodes. Exits with 8 if a node does not answer.",
		Example: command.Examples("millrace connection list", "", "millrace connection list --node n2", "those of one node"),
	}
	c.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		out := output.NewListing(output.Left("CONNECTION"), output.Left("NODE"), output.Left("USER"), output.Left("CLIENT"), output.Right("PUBLISHERS"),
			output.Right("CONSUMERS"), output.Right("CONNECTED"),
			output.Wide(output.Left("VHOST")), output.Wide(output.Left("PRODUCT")), output.Wide(output.Left("TLS")), output.Left("PROTOCOL"))
		return printClients(cmd, &c, "connections", out, func(k admin.Connection) []any {
			if c.excludes(cmd, k.VHost) {
				return nil
			}
			return []any{k.Name, k.Node, k.User, cmp.Or(k.Properties["connection_name"], "-"), fmt.Sprint(k.Publishers), fmt.Sprint(k.Subscriptions),
				ago(time.Since(k.Connected).Milliseconds()), k.VHost, cmp.Or(k.Properties["product"], "-"), cmp.Or(k.TLS, "-"), cmp.Or(k.Protocol, "stream")}
		})
	}
	return cmd
}

// clientArrow separates the client's address from the node's in a connection name.
const clientArrow = " -> "

func connectionClose(t *terminal.Terminal) *cobra.Command {
	var c clientFlags
	cmd := &cobra.Command{
		Use: "close ID", Short: "close a client's connection", Args: command.Arguments(1, 1),
		Long: `Closes a client's connection, on any node. ID is its name in connection list, or the
client's address in that name. Most clients connect again at once. To keep a client out,
change its user.`,
		Example: command.Examples(
			"millrace connection close 10.0.0.7:51234", "",
			"millrace connection close '10.0.0.7:51234 -> 10.0.0.1:5552' --node n1", "if two connections have the same address"),
	}
	c.API.AddFlags(cmd.Flags(), t)
	cmd.Flags().StringVar(&c.node, "node", "", "the one connected to this node")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		found, err := c.find(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		c.node = found.Node
		if err := c.Call(cmd.Context(), "DELETE", c.path("connections/"+url.PathEscape(found.Name)), nil, nil); err != nil {
			return err
		}
		_, err = fmt.Fprintf(t.Out, "closed %s on %s\n", found.Name, found.Node)
		return err
	}
	return cmd
}

// find returns the single connection with this name or client address.
func (c *clientFlags) find(ctx context.Context, id string) (admin.Connection, error) {
	var all admin.Across[admin.Connection]
	if err := c.Call(ctx, "GET", c.path("connections"), nil, &all); err != nil {
		return admin.Connection{}, err
	}
	found := slices.DeleteFunc(all.Items, func(k admin.Connection) bool {
		client, _, _ := strings.Cut(k.Name, clientArrow)
		return k.Name != id && client != id
	})
	switch {
	case len(found) > 1:
		var where []string
		for _, k := range found {
			where = append(where, fmt.Sprintf("%s on %s", k.Name, k.Node))
		}
		return admin.Connection{}, terminal.Fail(terminal.Conflict, "more than one connection matches %s: %s", id, strings.Join(where, ", ")).
			Suggest("--node NODE      says which")
	case len(found) == 0 && len(all.Unknown) > 0:
		return admin.Connection{}, terminal.Fail(terminal.Unreachable, "no connection %s was found, but the search lacks the answer of %s", id, strings.Join(all.Unknown, "; ")).
			Suggest("millrace cluster members")
	case len(found) == 0:
		return admin.Connection{}, terminal.Fail(terminal.NotFound, "no connection %s", id).Suggest("millrace connection list")
	}
	return found[0], nil
}
