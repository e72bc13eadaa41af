package cli

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/node/config"
)

func devCommand(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "dev", Short: "run one node on this machine, for trying and developing", Args: command.Arguments(0, 0),
		Long: `Runs one node that needs no file, flag or network. It listens on loopback only and
lets guest/guest in. Its data is in ./millrace-data. In the container image it listens on
all addresses, and clients on the host need the user admin: set MILLRACE_BOOTSTRAP__ADMIN_PASSWORD.

Every setting is a flag. This help has the common ones, and millrace server --help has all.`,
		Example: command.Examples(
			"millrace dev", "streams on 5552, AMQP on 5672 if it is free, console on 7080",
			"millrace dev --kafka", "also for Kafka clients, on 9092",
			"millrace dev --definitions-file definitions.json", "with users and streams",
			"millrace dev --data-dir /tmp/try --stream-addr localhost:0", "elsewhere, on a free port"),
	}
	defaults := config.Dev()
	defaults.AMQPAddr = "localhost:5672"
	config.AddFlags(cmd.Flags(), defaults)
	kafka := cmd.Flags().Bool("kafka", false, "serve Kafka clients on localhost:9092; they need no login, and topics are created on first use")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *kafka { // only on request, because a developer may want to start Kafka itself on that port
			defaults.KafkaAddr = "localhost:9092"
			if inImage() { // a published port does not lead to the container's loopback
				defaults.KafkaAddr = ":9092"
			}
		}
		c, err := config.Load(defaults, "", os.Environ(), cmd.Flags())
		if err != nil {
			return forGood(configProblem(err))
		}
		c.AMQPIfFree = !cmd.Flags().Changed("amqp-addr") && os.Getenv("MILLRACE_AMQP__ADDR") == ""
		return serve(cmd.Context(), t, c)
	}
	return cmd
}
