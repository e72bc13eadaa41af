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
	"github.com/millrace/millrace/internal/cli/command"
	"github.com/millrace/millrace/internal/cli/output"
	"github.com/millrace/millrace/internal/cli/terminal"
)

func permissionCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("permission", "say what users may do in virtual hosts",
		command.Examples(
			"millrace permission set billing --read '^orders$'", "read the stream orders",
			"millrace permission set shop --write '^orders' --configure '^orders'", "make, fill and delete streams with that prefix",
			"millrace permission list --of billing", "",
			"millrace permission clear billing", "revoke the permission"),
		permissionSet(t), permissionList(t), permissionClear(t), topicPermissionCommand(t))
}

func permissionPath(vhost, user string) string {
	return "/api/v1/permissions/" + url.PathEscape(vhost) + "/" + url.PathEscape(user)
}

// vhostOf returns the virtual host, which is either the second argument or --vhost.
func vhostOf(cmd *cobra.Command, args []string) (string, error) {
	switch flag := cmd.Flags().Lookup("vhost"); {
	case flag.Value.String() == "":
		return "", terminal.Usage("--vhost is empty").Suggest("millrace vhost list")
	case len(args) == 1:
		return flag.Value.String(), nil
	case flag.Changed:
		return "", terminal.Usage("the virtual host is given twice").Suggest("either the argument or --vhost")
	}
	return args[1], nil
}

func permissionSet(t *terminal.Terminal) *cobra.Command {
	var l apiFlags
	var p admin.Patterns
	cmd := &cobra.Command{
		Use: "set USER [VHOST]", Short: "say what a user may do in a virtual host", Args: command.Arguments(1, 2),
		Long: `Says what a user may do with the streams and super streams of a virtual host (/ unless
you name one). Each permission is a regular expression that is searched anywhere in a
name: '^orders$' allows that stream alone, '.*' all. If you leave a pattern out, it allows
nothing. The command replaces all three patterns. Open connections lose at once what the
user may not do any more.`,
		Example: command.Examples("millrace permission set billing --read '^orders$'", "in /",
			"millrace permission set admin --vhost test --configure '.*' --write '.*' --read '.*'", "everything in the virtual host test"),
	}
	l.addFlags(cmd, t)
	cmd.Flags().StringVar(&p.Configure, "configure", "", "streams that it may create and delete")
	cmd.Flags().StringVar(&p.Write, "write", "", "streams that it may publish to")
	cmd.Flags().StringVar(&p.Read, "read", "", "streams that it may consume, and whose offsets it may store")
	cmd.Flags().String("vhost", "/", "virtual host")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		vhost, err := vhostOf(cmd, args)
		if err != nil {
			return err
		}
		if !cmd.Flags().Changed("configure") && !cmd.Flags().Changed("write") && !cmd.Flags().Changed("read") {
			return terminal.Usage("--configure, --write or --read is needed").Suggest("--read '^orders$'    let it read that stream", "--read ''    let it connect, without access to streams")
		}
		if err := l.Call(cmd.Context(), "PUT", permissionPath(vhost, args[0]), p, nil); err != nil {
			return err
		}
		set := admin.Permission{User: args[0], VHost: vhost, Configure: p.Configure, Write: p.Write, Read: p.Read}
		return l.done(set, "%s in %s: configure %s, write %s, read %s\n", args[0], vhost, pattern(p.Configure), pattern(p.Write), pattern(p.Read))
	}
	return cmd
}

func pattern(text string) string { return cmp.Or(text, "nothing") }

// addPermissionFilter adds the flags that narrow a list. The result returns them as a query.
func addPermissionFilter(cmd *cobra.Command) func() string {
	vhost := cmd.Flags().String("vhost", "", "only this virtual host")
	of := cmd.Flags().String("of", "", "only this user")
	return func() string {
		query := url.Values{}
		if *vhost != "" {
			query.Set("vhost", *vhost)
		}
		if *of != "" {
			query.Set("user", *of)
		}
		return query.Encode()
	}
}

func permissionList(t *terminal.Terminal) *cobra.Command {
	var l apiFlags
	cmd := &cobra.Command{
		Use: "list", Short: "list who may do what", Args: command.Arguments(0, 0),
		Example: command.Examples("millrace permission list", "", "millrace permission list --of billing -o json", "of one user, for scripts"),
	}
	l.addFlags(cmd, t)
	query := addPermissionFilter(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		out := output.NewListing(output.Left("USER"), output.Left("VHOST"), output.Left("CONFIGURE"), output.Left("WRITE"), output.Left("READ"))
		return printList(cmd, &l, "/api/v1/permissions?"+query(), out, func(p admin.Permission) []any {
			return []any{p.User, p.VHost, cmp.Or(p.Configure, "-"), cmp.Or(p.Write, "-"), cmp.Or(p.Read, "-")}
		})
	}
	return cmd
}

func permissionClear(t *terminal.Terminal) *cobra.Command {
	var l apiFlags
	cmd := &cobra.Command{
		Use: "clear USER [VHOST]", Short: "take a user's access to a virtual host away", Args: command.Arguments(1, 2),
		Long:    "Takes a user's access to a virtual host (/ unless named) away. Its connections there are closed.",
		Example: command.Examples("millrace permission clear billing", ""),
	}
	l.addFlags(cmd, t)
	cmd.Flags().String("vhost", "/", "virtual host")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		vhost, err := vhostOf(cmd, args)
		if err != nil {
			return err
		}
		if err := l.Call(cmd.Context(), "DELETE", permissionPath(vhost, args[0]), nil, nil); err != nil {
			return err
		}
		return l.done(map[string]string{"cleared": args[0], "vhost": vhost}, "%s has no access to %s any more\n", args[0], vhost)
	}
	return cmd
}

func vhostCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("vhost", "add, list and delete virtual hosts: name spaces for streams",
		command.Examples("millrace vhost add test", "", "millrace vhost list", "", "millrace vhost delete test", "asks for the name first"),
		vhostAdd(t), vhostList(t), vhostDelete(t), vhostProtect(t, true), vhostProtect(t, false), vhostLimitCommand(t))
}

func vhostAdd(t *terminal.Terminal) *cobra.Command {
	var l apiFlags
	cmd := &cobra.Command{
		Use: "add NAME", Short: "make a virtual host", Args: command.Arguments(1, 1),
		Long:    "Makes a virtual host. You may do everything in it; other users need a permission.",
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
	verb, short, method, result := "protect", "refuse the deletion of a virtual host", "PUT", "is protected from deletion"
	if !protect {
		verb, short, method, result = "unprotect", "allow the deletion of a virtual host again", "DELETE", "can be deleted"
	}
	var l apiFlags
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
	var l apiFlags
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
	var l apiFlags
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
			return terminal.Fail(terminal.Unsafe, "virtual host %q is protected from deletion", args[0]).Suggest("millrace vhost unprotect " + terminal.ShellWord(args[0]))
		}
		if at >= 0 { // otherwise the node explains
			name, streams := args[0], output.Plural(list[at].Streams, "stream")
			if err := l.mayChange(cmd.Context(), deletion.DryRun); err != nil {
				return err
			}
			if deletion.Now {
				if earlier := l.kept(cmd.Context(), func(s admin.DeletedStream) bool { return s.VHost == name }); len(earlier) > 0 {
					streams += " and " + output.Plural(len(earlier), "deleted stream")
				}
				l.noteDown(cmd.Context(), func(admin.Member) bool { return true })
				l.AwaitErasure(cmd)
			} else if list[at].Streams > catalog.DeletedMax {
				l.note("the cluster keeps at most %d deleted streams, so the others go for good", catalog.DeletedMax)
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
