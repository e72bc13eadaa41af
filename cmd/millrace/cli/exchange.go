package cli

import (
	"net/url"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// exchangeCommand returns "millrace exchange".
func exchangeCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("exchange", "manage the exchanges through which AMQP publishers reach streams",
		command.Examples("millrace exchange list", "", "millrace exchange bindings amq.topic", "where its messages go",
			"millrace exchange bind amq.topic orders --binding-key 'order.#'", "send some of them to a stream"),
		exchangeList(t), exchangeBindings(t), exchangeCreate(t), exchangeDelete(t), exchangeBind(t), exchangeUnbind(t))
}

func exchangeList(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "list exchanges", Args: command.Arguments(0, 0),
		Long:    "Lists exchanges, with super streams and the built-in ones.",
		Example: command.Examples("millrace exchange list", "all virtual hosts"),
	}
	var o vhostCall
	o.addFlags(cmd, t)
	command.AnyVHost(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		out := output.NewListing(output.Left("NAME"), output.Left("VHOST"), output.Left("TYPE"), output.Right("BINDINGS"), output.Left("FEATURES"))
		return printList(cmd, &o.apiCall, o.withVHost(cmd, "/api/v1/exchanges"), out, func(x admin.Exchange) []any {
			return []any{x.Name, x.VHost, x.Type, strconv.Itoa(x.Bindings), exchangeFeatures(&x)}
		})
	}
	return cmd
}

func exchangeFeatures(x *admin.Exchange) string {
	var features []string
	add := func(has bool, feature string) {
		if has {
			features = append(features, feature)
		}
	}
	add(x.SuperStream, "super stream")
	add(x.AutoDelete, "auto-delete")
	add(x.Internal, "internal")
	add(x.Alternate != "", "alternate "+x.Alternate)
	return strings.Join(features, ", ")
}

func exchangeBindings(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "bindings [NAME]", Short: "list the bindings of one exchange, or of all", Args: command.Arguments(0, 1),
		Example: command.Examples("millrace exchange bindings", "all virtual hosts", "millrace exchange bindings amq.topic --vhost /", ""),
	}
	var o vhostCall
	o.addFlags(cmd, t)
	command.AnyVHost(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		query := url.Values{"exchange": args}
		if cmd.Flags().Changed("vhost") {
			query.Set("vhost", o.vhost)
		}
		out := output.NewListing(output.Left("EXCHANGE"), output.Left("VHOST"), output.Left("KEY"), output.Left("TO"), output.Left("DESTINATION"))
		return printList(cmd, &o.apiCall, "/api/v1/bindings?"+query.Encode(), out, func(b admin.Binding) []any {
			to := "stream"
			if b.ToExchange {
				to = "exchange"
			}
			return []any{b.Exchange, b.VHost, b.Key, to, b.Destination}
		})
	}
	return cmd
}
