package cli

import (
	"context"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func exchangeCreate(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "create NAME", Short: "create an exchange", Args: command.Arguments(1, 1),
		Long:    "Creates a durable exchange. It exits with 0 if the same exchange exists, and with 4 if one of\nthat name differs.",
		Example: command.Examples("millrace exchange create events --type topic", ""),
	}
	var q vhostCall
	var x admin.Exchange
	q.addFlags(cmd, t)
	cmd.Flags().StringVar(&x.Type, "type", "direct", "direct, fanout or topic")
	cmd.Flags().StringVar(&x.Alternate, "alternate", "", "the exchange for messages that match no binding")
	cmd.Flags().BoolVar(&x.Internal, "internal", false, "take messages only from other exchanges")
	cmd.Flags().BoolVar(&x.AutoDelete, "auto-delete", false, "delete the exchange when its last binding is removed")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		x.VHost = q.vhost
		x.Name = args[0]
		var result admin.Declared
		if err := q.Call(cmd.Context(), "POST", "/api/v1/exchanges", x, &result); err != nil {
			return err
		}
		if !result.Changed {
			return q.done(result, "exchange %s exists already\n", x.Name)
		}
		return q.done(result, "created exchange %s\n", x.Name)
	}
	return cmd
}

// An exchangeCall changes an existing exchange. It asks first if more may change than the user has named.
type exchangeCall struct{ confirmedCall }

func (c *exchangeCall) addFlags(cmd *cobra.Command, t *terminal.Terminal) {
	c.vhostCall.addFlags(cmd, t)
	cmd.Flags().BoolVar(&c.yes, "yes", false, "do not ask for confirmation")
}

func (c *exchangeCall) find(ctx context.Context, name string) (admin.Exchange, error) {
	var found [1]admin.Exchange
	err := c.Call(ctx, "GET", "/api/v1/exchanges?"+url.Values{"vhost": {c.vhost}, "exchange": {name}}.Encode(), nil, &found)
	return found[0], err
}

func exchangeDelete(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "delete an exchange and its bindings", Args: command.Arguments(1, 1),
		Long:    "Deletes an exchange, and the bindings from and to it. Its streams stay, also the partitions of a\nsuper stream.",
		Example: command.Examples("millrace exchange delete events", "asks for the name first", "millrace exchange delete events --yes", "in scripts"),
	}
	var c exchangeCall
	c.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		x, err := c.find(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		what := "exchange"
		if x.SuperStream {
			what = "super stream"
		}
		if err := c.confirm(terminal.Sprintf("This deletes the %s %s with %s. Its streams stay.", what, x.Name, output.Plural(x.Bindings, "binding")), x.Name); err != nil {
			return err
		}
		var result admin.Declared
		if err := c.Call(cmd.Context(), "POST", "/api/v1/exchanges/delete", admin.Exchange{VHost: c.vhost, Name: args[0]}, &result); err != nil {
			return err
		}
		return c.done(result, "deleted exchange %s\n", x.Name)
	}
	return cmd
}

func exchangeBind(t *terminal.Terminal) *cobra.Command {
	return bindingCommand(t, "/api/v1/bindings", "bound %s to %s with the key %q\n", &cobra.Command{
		Use: "bind NAME STREAM", Short: "route an exchange's messages to a stream or another exchange",
		Long: "Adds a binding. It exits with 0 if the binding exists. In a super stream this adds a partition,\nso the command asks first.",
		Example: command.Examples("millrace exchange bind events orders --binding-key 'order.#'", "",
			"millrace exchange bind events audit --to-exchange --binding-key '#'", "to another exchange"),
	})
}

func exchangeUnbind(t *terminal.Terminal) *cobra.Command {
	return bindingCommand(t, "/api/v1/bindings/delete", "unbound %s from %s with the key %q\n", &cobra.Command{
		Use: "unbind NAME STREAM", Short: "remove a binding",
		Long:    "Removes a binding. It exits with 3 if there is none with that key. In a super stream this removes\na partition, so the command asks first. The stream stays.",
		Example: command.Examples("millrace exchange unbind events orders --binding-key 'order.#'", ""),
	})
}

// bindingCommand completes a command that sends a binding to path.
func bindingCommand(t *terminal.Terminal, path, report string, cmd *cobra.Command) *cobra.Command {
	var c exchangeCall
	var b admin.Binding
	c.addFlags(cmd, t)
	cmd.Args = command.Arguments(2, 2)
	cmd.Flags().StringVar(&b.Key, "binding-key", "", "the routing key, or a topic exchange's pattern")
	cmd.Flags().BoolVar(&b.ToExchange, "to-exchange", false, "the second name is an exchange, not a stream")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		b.VHost = c.vhost
		b.Exchange = args[0]
		b.Destination = args[1]
		x, err := c.find(cmd.Context(), b.Exchange)
		if err == nil && x.SuperStream && x.Bindings > 0 && !b.ToExchange {
			err = c.confirm(terminal.Sprintf("This changes the partitions of the super stream %s, and with them where each key is hashed to.", x.Name), x.Name)
		}
		if err != nil {
			return err
		}
		var result admin.Declared
		if err := c.Call(cmd.Context(), "POST", path, b, &result); err != nil {
			return err
		}
		if !result.Changed {
			return c.done(result, "the binding exists already\n")
		}
		return c.done(result, report, b.Destination, b.Exchange, b.Key)
	}
	return cmd
}
