package cli

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

func vhostCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("vhost", "add, list and delete virtual hosts: namespaces for streams",
		command.Examples("millrace vhost add test", "", "millrace vhost list", "", "millrace vhost delete test", "asks for the name first"),
		vhostAdd(t), vhostList(t), vhostDelete(t), vhostProtect(t, true), vhostProtect(t, false), vhostLimitCommand(t))
}

func vhostAdd(t *terminal.Terminal) *cobra.Command {
	var l apiCall
	cmd := &cobra.Command{
		Use: "add NAME", Short: "create a virtual host", Args: command.Arguments(1, 1),
		Long:    "Creates a virtual host. You may do everything in it; other users need a permission.",
		Example: command.Examples("millrace vhost add test", "", "millrace permission set billing test --read '.*'", "let a user in"),
	}
	l.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := l.Call(cmd.Context(), "POST", "/api/v1/vhosts", admin.NewVHost{Name: args[0]}, nil); err != nil {
			return err
		}
		return l.done(map[string]string{"created": args[0]}, "created virtual host %s\n", args[0])
	}
	return cmd
}

func vhostProtect(t *terminal.Terminal, protect bool) *cobra.Command {
	verb := "protect"
	short := "refuse the deletion of a virtual host"
	method := "PUT"
	result := "is protected from deletion"
	if !protect {
		verb = "unprotect"
		short = "allow the deletion of a virtual host again"
		method = "DELETE"
		result = "can be deleted"
	}
	var l apiCall
	cmd := &cobra.Command{Use: verb + " NAME", Short: short, Args: command.Arguments(1, 1), Example: command.Examples("millrace vhost "+verb+" shop", "")}
	l.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := l.Call(cmd.Context(), method, "/api/v1/vhosts/"+url.PathEscape(args[0])+"/protection", nil, nil); err != nil {
			return err
		}
		return l.done(map[string]any{"name": args[0], "protected": protect}, "virtual host %s "+result+"\n", args[0])
	}
	return cmd
}

func vhostList(t *terminal.Terminal) *cobra.Command {
	var l apiCall
	cmd := &cobra.Command{
		Use: "list", Short: "list virtual hosts", Args: command.Arguments(0, 0),
		Example: command.Examples("millrace vhost list", ""),
	}
	l.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		out := output.NewListing(output.Left("NAME"), output.Right("STREAMS"), output.Right("SUPER STREAMS"), output.Left("USERS"), output.Left("CREATED"))
		return printList(cmd, &l, "/api/v1/vhosts", out, func(v admin.VHost) []any {
			return []any{v.Name, strconv.Itoa(v.Streams), strconv.Itoa(v.SuperStreams), cmp.Or(strings.Join(v.Users, ","), "-"), v.Created.Format(time.DateTime)}
		})
	}
	return cmd
}

func vhostDelete(t *terminal.Terminal) *cobra.Command {
	var l apiCall
	var deletion command.Deletion
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "delete a virtual host with all its streams", Args: command.Arguments(1, 1),
		Long:    "Deletes a virtual host with its streams, their messages, its policies and its permissions.\nConnections to it are closed. --now also purges the streams that were deleted from it earlier.",
		Example: command.Examples("millrace vhost delete test", "asks for the name first", "millrace vhost delete test --yes", "in scripts"),
	}
	l.addFlags(cmd, t)
	deletion.AddFlags(cmd.Flags())
	deletion.Outlook = func() (string, error) { return deletedStreams.Outlook(cmd.Context(), &l.API) }
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var list []admin.VHost
		if err := l.Call(cmd.Context(), "GET", "/api/v1/vhosts", nil, &list); err != nil {
			return err
		}
		at := slices.IndexFunc(list, func(v admin.VHost) bool { return v.Name == args[0] })
		if at < 0 && deletion.DryRun {
			return terminal.Fail(terminal.NotFound, "virtual host %q does not exist", args[0]).Suggest("millrace vhost list")
		}
		if at >= 0 && list[at].Protected {
			return terminal.Fail(terminal.Unsafe, "virtual host %q is protected from deletion", args[0]).Suggest(shell.Millrace("vhost unprotect", args[0]).String())
		}
		if at >= 0 { // otherwise the node explains
			name := args[0]
			streams := output.Plural(list[at].Streams, "stream")
			if err := l.mayChange(cmd.Context(), deletion.DryRun); err != nil {
				return err
			}
			if deletion.Now {
				if earlier := l.kept(cmd.Context(), func(s admin.DeletedStream) bool { return s.VHost == name }); len(earlier) > 0 {
					streams += " and " + output.Plural(len(earlier), "deleted stream")
				}
				l.noteDown(cmd.Context(), func(admin.Member) bool { return true })
				noteBucket(cmd.Context(), &l.API)
				l.AwaitErasure(cmd)
			} else if list[at].Streams > catalog.DeletedMax {
				l.note("the cluster keeps at most %d deleted streams, so the others are purged", catalog.DeletedMax)
			}
			if deletion.DryRun {
				return l.done(map[string]string{"would_delete": name}, "would delete virtual host %s with %s\n", name, streams)
			}
			if err := deletion.Confirm(t, terminal.Sprintf("This deletes virtual host %s with %s and all their messages.", name, streams), name); err != nil {
				return err
			}
		}
		if err := l.Call(cmd.Context(), "DELETE", "/api/v1/vhosts/"+url.PathEscape(args[0])+deletion.Query(), nil, nil); err != nil {
			return err
		}
		return l.done(map[string]string{"deleted": args[0]}, "deleted virtual host %s\n", args[0])
	}
	return cmd
}

func vhostLimitCommand(t *terminal.Terminal) *cobra.Command {
	return limitCommand(t, &limitable{
		what: "virtual host", collection: "vhosts", example: "shop", names: catalog.VHostLimits,
		meaning: map[string]string{
			catalog.MaxConnections: "maximum number of connections to it, across all nodes",
			catalog.MaxQueues:      "maximum number of its streams, including partitions of super streams",
		},
		about: "Sets quotas on the connections and streams of a virtual host.",
	})
}
