package cli

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cmd/millrace/cli/backups"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/messages"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// Main runs the command that args ask for and returns the exit code. An
// interrupt or a termination signal cancels the command's context once; a
// second one ends the process.
func Main(args []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	go func() {
		<-ctx.Done()
		stop()
	}()
	return Run(ctx, terminal.OfProcess(), args)
}

// Run is Main on a given terminal. The end of ctx interrupts the command.
func Run(ctx context.Context, t *terminal.Terminal, args []string) int {
	t.Interrupted = ctx.Done()
	root := newRoot(t)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	err = explainSuperStream(t, cmd, err)
	suggestNames(t, cmd, err)
	return terminal.Report(t.Err, err)
}

func newRoot(t *terminal.Terminal) *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:   "millrace",
		Short: "Millrace is a replicated stream broker: server, command line and benchmark in one.",
		Long: `Millrace is a replicated stream broker: server, command line and benchmark in one.

Exit codes: 0 ok, 1 failed, 2 wrong usage, 3 not found, 4 exists already or
conflicts, 5 not allowed, 6 unreachable or too slow, 7 refused because it would
lose data, 8 degraded, 130 interrupted while it waited for an answer.`,
		Example: command.Examples(
			"millrace dev", "one node on this machine, data in ./millrace-data",
			"millrace stream create orders", "create a stream",
			"seq 1000 | millrace publish orders", "a message for each line",
			"millrace consume orders --offset first", "read it again"),
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetOut(t.Out)
	root.SetErr(t.Err)
	root.SetIn(t.In)
	root.SetHelpTemplate(helpTemplate)
	root.SetUsageTemplate(helpTemplate)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if cmd.HasSubCommands() && cmd.Flags().NArg() > 0 { // the flag belongs to a misspelt command
			return command.NoSubcommand(cmd, cmd.Flags().Args())
		}
		p := flagProblem(err)
		if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
			p = p.Suggest(command.Hints(cmd, "--"+unknown.GetSpecifiedName())...)
		}
		return p.Suggest(cmd.CommandPath() + " --help")
	})
	root.CompletionOptions.HiddenDefaultCmd = true
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	addSection(root, "Start", devCommand(t), serverCommand(t), statusCommand(t))
	addSection(root, "Messages", messages.PublishCommand(t), messages.ConsumeCommand(t), publisherCommand(t))
	addSection(root, "Streams", streamCommand(t), superCommand(t), exchangeCommand(t), policyCommand(t))
	addSection(root, "Consumers", consumerCommand(t), trackingCommand(t))
	addSection(root, "Cluster", clusterCommand(t), nodeCommand(t), replicaCommand(t), connectionCommand(t), checkCommand(t), configCommand(t))
	addSection(root, "Access", userCommand(t), permissionCommand(t), vhostCommand(t), certCommand(t), eventsCommand(t))
	addSection(root, "Data protection", backups.BackupCommand(t), backups.RestoreCommand(t), bucketCommand(t), mirrorCommand(t), importCommand(t), exportCommand(t))
	addSection(root, "Tools", messages.BenchCommand(t), segmentCommand(t), diagnoseCommand(t), profileCommand(t), generateCommand(t), versionCommand(t))
	root.AddCommand(connectingTopic(t))
	addWatch(t, root)
	addCompletion(t, root)
	command.ReadTimes(root)
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		t.ConnectionFlags = connectionFlags(t, cmd.Flags())
		return applyProfile(t, cmd.Flags())
	}
	root.Args = command.NoSubcommand
	root.Flags().BoolVar(&version, "version", false, "the same as millrace version")
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if version {
			return printVersion(t, "table")
		}
		return command.Help(cmd, args)
	}
	return root
}

// kinds say for a flag's type what its value must be.
var kinds = map[string]string{
	"int": "a whole number", "int64": "a whole number",
	"uint": "a whole number from 0 on", "uint32": "a whole number from 0 on", "uint64": "a whole number from 0 on",
	"duration": "a time such as 10s, 5m or 2h", "bool": "true or false", "intSlice": "whole numbers, with commas between them",
}

// flagProblem rewrites a flag's parse error to say which value is expected, without the names of Go's functions.
func flagProblem(err error) *terminal.Problem {
	var invalid *pflag.InvalidValueError
	if errors.As(err, &invalid) {
		if kind := kinds[invalid.GetFlag().Value.Type()]; kind != "" {
			return terminal.Usage("--%s is %q, but must be %s", invalid.GetFlag().Name, invalid.GetValue(), kind)
		}
	}
	return terminal.Usage("%w", err)
}

// connectionFlags returns the flags for reaching a node that have been set, without the passwords of URLs.
// It adds the variables that select a cluster, because they may be set for this command alone.
func connectionFlags(t *terminal.Terminal, flags *pflag.FlagSet) (words []any) {
	fromVariable := map[string]bool{"addr": t.Getenv("MILLRACE_ADDR") != "", "profile": t.Getenv("MILLRACE_PROFILE") != ""}
	flags.VisitAll(func(f *pflag.Flag) {
		given := f.Changed || fromVariable[f.Name]
		if !given || !isConnecting(flags, f.Name) {
			return
		}
		items := strings.Split(f.Value.String(), ",")
		for i := range items {
			items[i] = terminal.HidePasswords(items[i])
		}
		words = append(words, "--"+f.Name+"="+strings.Join(items, ","))
	})
	return words
}
