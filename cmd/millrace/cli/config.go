package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/node"
	"github.com/millrace/millrace/node/config"
)

func configCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("config", "validate a server's configuration, and show where each setting comes from",
		command.Examples(
			"millrace config validate /etc/millrace/millrace.toml", "would a server start with it?",
			"millrace config show --config millrace.toml", "what is set, and by what",
			"millrace config show --effective", "all settings, with the defaults"),
		configValidate(t), configShow(t))
}

func configValidate(t *terminal.Terminal) *cobra.Command {
	return &cobra.Command{
		Use: "validate FILE", Short: "check a server's TOML file", Args: command.Arguments(1, 1),
		Long: `Checks a file as a server does at its start: the keys, the values, how they go together,
and the files and folders that it names. Relative paths start at the current directory.
Exits with 2 and lists all problems if there are any.`,
		Example: command.Examples("millrace config validate millrace.toml", "before a restart"),
		RunE: func(_ *cobra.Command, args []string) error {
			c, err := config.Load(config.Server(), args[0], packagedDefaults(args[0]), pflag.NewFlagSet("", pflag.ContinueOnError))
			printWarnings(t, &c)
			if err == nil {
				err = node.CheckFiles(c)
			}
			if err != nil {
				return configProblem(err)
			}
			_, err = fmt.Fprintf(t.Out, "%s is right\n", args[0])
			return err
		},
	}
}

// dataDirOf returns the data directory that a node's variables name. Commands in the node's
// container have these variables too.
func dataDirOf(t *terminal.Terminal) string {
	return cmp.Or(t.Getenv("MILLRACE_DATA__DIR"), t.Getenv("MILLRACE_DEFAULT_DATA__DIR"), config.Server().DataDir)
}

// packagedDefaults returns the systemd unit's default for the data directory, if path is the unit's file.
func packagedDefaults(path string) []string {
	if !isPackagedFile(path) {
		return nil
	}
	return []string{"MILLRACE_DEFAULT_DATA__DIR=" + packagedDataDir}
}

func configShow(t *terminal.Terminal) *cobra.Command {
	var file, format string
	var all bool
	cmd := &cobra.Command{
		Use: "show", Short: "show the settings that a server would use, and their sources", Args: command.Arguments(0, 0),
		Long: `Reads the file, the environment and the flags as millrace server does, and shows where
each setting comes from. It does not ask a running node.`,
		Example: command.Examples(
			"millrace config show --config millrace.toml", "what is set",
			"millrace config show --config millrace.toml --effective -o json", "everything, for scripts"),
	}
	config.AddFlags(cmd.Flags(), config.Server())
	cmd.Flags().StringVar(&file, "config", "", "TOML file with the configuration")
	cmd.Flags().BoolVar(&all, "effective", false, "include settings that have their default")
	command.AddFormat(cmd, &format)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		list, err := config.Explain(config.Server(), file, os.Environ(), cmd.Flags())
		if err := showSettings(t.Out, format, list, all); err != nil {
			return err
		}
		if err != nil {
			return configProblem(err)
		}
		c, err := config.Load(config.Server(), file, os.Environ(), cmd.Flags())
		printWarnings(t, &c)
		if err != nil {
			return configProblem(err)
		}
		return nil
	}
	return cmd
}

func printWarnings(t *terminal.Terminal, c *config.Config) {
	for _, warning := range c.Warnings {
		fmt.Fprint(t.Err, terminal.Sprintf("warning: %s\n", warning))
	}
}

func showSettings(w io.Writer, format string, list []config.Effective, all bool) error {
	out := output.NewListing(output.Left("SETTING"), output.Left("VALUE"), output.Left("SOURCE"))
	for _, e := range list {
		if !all && !e.Set {
			continue
		}
		value := fmt.Sprint(e.Value)
		if several, ok := e.Value.([]string); ok {
			value = strings.Join(several, ",")
		}
		out.Add(e, e.Key, output.Cell{Text: cmp.Or(value, output.None), CSV: value}, e.Source)
	}
	return out.Print(w, format)
}

// packagedDataDir is the default that the systemd unit gives data.dir.
const packagedDataDir = "/var/lib/millrace"

func isPackagedFile(path string) bool {
	whole, _ := filepath.Abs(path)
	return whole == "/etc/millrace/millrace.toml"
}
