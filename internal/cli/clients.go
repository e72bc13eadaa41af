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
	"github.com/millrace/millrace/internal/cli/command"
	"github.com/millrace/millrace/internal/cli/output"
	"github.com/millrace/millrace/internal/cli/terminal"
)

// clientFlags are the flags of the commands about connected clients.
type clientFlags struct {
	streamFlags
	node string
}

func (c *clientFlags) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	c.streamFlags.addFlags(cmd, t)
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

// printClients is printList for a list that all nodes contribute to. It leaves out an entry whose
// row is nil. After printing, it fails if some nodes are missing from the list.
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
	if err := out.Print(c.Terminal.Out, c.format); err != nil || len(all.Unknown) == 0 {
		return err
	}
	return terminal.Fail(terminal.Degraded, "not known: %s", strings.Join(all.Unknown, "; ")).Suggest("millrace cluster members")
}

func connectionCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("connection", "see who is connected, and cut a client off",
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
		return admin.Connection{}, terminal.Fail(terminal.Unreachable, "no connection %s is known; not known: %s", id, strings.Join(all.Unknown, "; ")).
			Suggest("millrace cluster members")
	case len(found) == 0:
		return admin.Connection{}, terminal.Fail(terminal.NotFound, "no connection %s", id).Suggest("millrace connection list")
	}
	return found[0], nil
}

func publisherCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("publisher", "see who publishes",
		command.Examples(
			"millrace publisher list", "every publisher that is declared, on any node",
			"millrace publisher list --stream orders", "those of one stream"),
		publisherList(t))
}

func publisherList(t *terminal.Terminal) *cobra.Command {
	var c clientFlags
	var stream string
	cmd := &cobra.Command{
		Use: "list", Short: "list the publishers that are declared, on all nodes", Args: command.Arguments(0, 0),
		Long: `Lists the publishers on all nodes, with the messages that each has sent since it was
declared. A sub-batch counts as one message. Exits with 8 if a node does not answer.`,
		Example: command.Examples("millrace publisher list", "", "millrace publisher list --stream orders -o json", "for scripts"),
	}
	c.addFlags(cmd, t)
	cmd.Flags().StringVar(&stream, "stream", "", "only this stream")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		out := output.NewListing(output.Left("REFERENCE"), output.Left("STREAM"), output.Left("NODE"), output.Left("CONNECTION"), output.Right("PUBLISHED"),
			output.Right("CONFIRMED"), output.Right("REFUSED"), output.Wide(output.Left("USER")), output.Wide(output.Left("VHOST")), output.Wide(output.Right("ID")))
		return printClients(cmd, &c, "publishers", out, func(p admin.Publisher) []any {
			if c.excludes(cmd, p.VHost) || stream != "" && p.Stream != stream {
				return nil
			}
			return []any{cmp.Or(p.Reference, "-"), p.Stream, p.Node, p.Connection, output.Count(p.Published), output.Count(p.Confirmed), output.Count(p.Refused),
				p.User, p.VHost, fmt.Sprint(p.ID)}
		})
	}
	return cmd
}

func consumerList(t *terminal.Terminal) *cobra.Command {
	var c clientFlags
	var stream, reference string
	var over uint64
	cmd := &cobra.Command{
		Use: "list", Short: "list the consumers that are connected, on all nodes", Args: command.Arguments(0, 0),
		Long: `Lists the subscriptions on all nodes. LAG is how many committed messages the node has not
sent yet. To see how far consumers have stored their offsets, connected or not, use consumer
lag. ACTIVITY is for single active consumers, and -o wide says why each is active or waits.
Exits with 8 if a node does not answer.`,
		Example: command.Examples(
			"millrace consumer list --stream orders", "who reads it?",
			"millrace consumer list --lag-over 100000 -o name", "for scripts"),
	}
	c.addFlags(cmd, t)
	cmd.Flags().StringVar(&stream, "stream", "", "only this stream")
	cmd.Flags().StringVar(&reference, "group", "", "only this reference")
	cmd.Flags().Uint64Var(&over, "lag-over", 0, "only consumers that lag by more than this many messages")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		out := output.NewListing(output.Left("REFERENCE"), output.Left("STREAM"), output.Left("NODE"), output.Left("CONNECTION"), output.Right("OFFSET"), output.Right("LAG"),
			output.Right("CONSUMED"), output.Right("CREDIT"), output.Left("ACTIVITY"), output.Wide(output.Left("USER")), output.Wide(output.Left("VHOST")), output.Wide(output.Right("ID")), output.Wide(output.Left("WHY")))
		return printClients(cmd, &c, "consumers", out, func(k admin.Consumer) []any {
			if c.excludes(cmd, k.VHost) || stream != "" && k.Stream != stream || reference != "" && k.Reference != reference ||
				over > 0 && (k.Lag == nil || *k.Lag <= over) {
				return nil
			}
			offset, lag := "-", "-"
			if k.Offset != nil && k.Lag != nil {
				offset, lag = output.Count(*k.Offset), output.Count(*k.Lag)
			}
			return []any{cmp.Or(k.Reference, "-"), k.Stream, k.Node, k.Connection, offset, lag, output.Count(k.Consumed), fmt.Sprint(k.Credit),
				cmp.Or(k.Activity, "-"), k.User, k.VHost, fmt.Sprint(k.ID), cmp.Or(k.Why, "-")}
		})
	}
	return cmd
}
