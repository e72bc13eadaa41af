package cli

import (
	"cmp"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func topicPermissionCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("topic", "limit the keys that users may use with topic exchanges",
		command.Examples(
			`millrace permission topic set acme --exchange amq.topic --write '^acme\.' --read '^acme\.'`, "",
			"millrace permission topic list", "",
			"millrace permission topic clear acme --exchange amq.topic", "allow every key again"),
		topicPermissionSet(t), topicPermissionList(t), topicPermissionClear(t))
}

func topicPermissionPath(vhost, user string) string {
	return "/api/v1/topic-permissions/" + url.PathEscape(vhost) + "/" + url.PathEscape(user)
}

func topicPermissionSet(t *terminal.Terminal) *cobra.Command {
	var l apiCall
	var p admin.TopicPatterns
	cmd := &cobra.Command{
		Use: "set USER [VHOST]", Short: "limit a user's keys on a topic exchange", Args: command.Arguments(1, 2),
		Long: `Limits the keys that a user may use with one topic exchange. The user still needs a
permission for the exchange. Each pattern is a regular expression that is searched anywhere
in a key. {username} and {vhost} stand for these names. If you leave a pattern out, it allows
only the empty key. The limit applies to open connections at once. Existing bindings stay.`,
		Example: command.Examples(`millrace permission topic set acme --exchange amq.topic --write '^{username}\.' --read '.*'`, "publish only under its own name"),
	}
	l.addFlags(cmd, t)
	cmd.Flags().StringVar(&p.Exchange, "exchange", "", "the topic exchange")
	cmd.Flags().StringVar(&p.Write, "write", "", "routing keys that it may publish with")
	cmd.Flags().StringVar(&p.Read, "read", "", "keys that it may bind and unbind")
	cmd.Flags().String("vhost", "/", "virtual host")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		vhost, err := vhostOf(cmd, args)
		if err != nil {
			return err
		}
		if p.Exchange == "" || !cmd.Flags().Changed("write") && !cmd.Flags().Changed("read") {
			return terminal.Usage("--exchange is needed, and --write or --read").Suggest(`--exchange amq.topic --write '^acme\.' --read '^acme\.'`)
		}
		if err := l.Call(cmd.Context(), "PUT", topicPermissionPath(vhost, args[0]), p, nil); err != nil {
			return err
		}
		exchange := "/api/v1/exchanges?" + url.Values{"vhost": {vhost}, "exchange": {p.Exchange}}.Encode()
		if err := l.Call(cmd.Context(), "GET", exchange, nil, nil); err != nil && terminal.Explain(err).Code == terminal.NotFound {
			l.note("there is no exchange %s yet, so this limits nothing until a client declares it", p.Exchange)
		}
		set := admin.TopicPermission{User: args[0], VHost: vhost, TopicPatterns: p}
		return l.done(set, "%s on %s in %s: write %s, read %s\n", args[0], p.Exchange, vhost, cmp.Or(p.Write, "^$"), cmp.Or(p.Read, "^$"))
	}
	return cmd
}

func topicPermissionList(t *terminal.Terminal) *cobra.Command {
	var l apiCall
	cmd := &cobra.Command{
		Use: "list", Short: "list topic permissions", Args: command.Arguments(0, 0),
		Example: command.Examples("millrace permission topic list --of acme", "of one user"),
	}
	l.addFlags(cmd, t)
	query := addPermissionFilter(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		out := output.NewListing(output.Left("USER"), output.Left("VHOST"), output.Left("EXCHANGE"), output.Left("WRITE"), output.Left("READ"))
		return printList(cmd, &l, "/api/v1/topic-permissions?"+query(), out, func(p admin.TopicPermission) []any {
			return []any{p.User, p.VHost, cmp.Or(p.Exchange, "-"), cmp.Or(p.Write, "^$"), cmp.Or(p.Read, "^$")}
		})
	}
	return cmd
}

func topicPermissionClear(t *terminal.Terminal) *cobra.Command {
	var l apiCall
	cmd := &cobra.Command{
		Use: "clear USER [VHOST]", Short: "let a user use every key of a topic exchange again", Args: command.Arguments(1, 2),
		Example: command.Examples("millrace permission topic clear acme --exchange amq.topic", ""),
	}
	l.addFlags(cmd, t)
	exchange := cmd.Flags().String("exchange", "", "the topic exchange")
	cmd.Flags().String("vhost", "/", "virtual host")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		vhost, err := vhostOf(cmd, args)
		if err != nil {
			return err
		}
		if !cmd.Flags().Changed("exchange") {
			return terminal.Usage("--exchange is needed").Suggest("millrace permission topic list")
		}
		if err := l.Call(cmd.Context(), "DELETE", topicPermissionPath(vhost, args[0])+"?exchange="+url.QueryEscape(*exchange), nil, nil); err != nil {
			return err
		}
		cleared := map[string]string{"cleared": args[0], "vhost": vhost, "exchange": *exchange}
		return l.done(cleared, "the keys of %s on %s in %s are not limited\n", args[0], *exchange, vhost)
	}
	return cmd
}
