package cli

import (
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/monitoring"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/node/config"
)

// unit is the systemd unit that the packages install.
//
//go:embed millrace.service
var unit string

func generateCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("generate", "write files for shells, manuals, services and monitoring",
		command.Examples(
			"source <(millrace generate completion bash)", "complete commands, flags and names in this shell",
			"millrace generate man man", "a page for each command, in the folder man",
			"millrace generate config >millrace.toml", "every setting, at its default",
			"millrace generate prometheus-rules >millrace.rules.yaml", "alerts",
			"millrace generate systemd >/etc/systemd/system/millrace.service", "a node as a service"),
		generateCompletion(t), generateMan(t), generateGrafana(t), generateRules(t),
		generateText(t, "config", "every setting of a server as a TOML file, each at its default", config.Template()),
		generateText(t, "systemd", "a systemd unit for a node", unit))
}

// generateText is a subcommand that writes a text to standard output.
func generateText(t *terminal.Terminal, name, short, text string) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: short, Args: command.Arguments(0, 0),
		Example: command.Examples("millrace generate "+name, ""),
		RunE: func(*cobra.Command, []string) error {
			_, err := io.WriteString(t.Out, text)
			return err
		},
	}
}

// shells maps each shell to the generator of its completion script.
var shells = map[string]func(*cobra.Command, io.Writer) error{
	"bash":       func(c *cobra.Command, w io.Writer) error { return c.GenBashCompletionV2(w, true) },
	"zsh":        (*cobra.Command).GenZshCompletion,
	"fish":       func(c *cobra.Command, w io.Writer) error { return c.GenFishCompletion(w, true) },
	"powershell": (*cobra.Command).GenPowerShellCompletionWithDesc,
}

func generateCompletion(t *terminal.Terminal) *cobra.Command {
	names := []string{"bash", "zsh", "fish", "powershell"}
	return &cobra.Command{
		Use: "completion " + strings.Join(names, "|"), Short: "a script that completes commands, flags and names in a shell", Args: command.Arguments(1, 1),
		Example: command.Examples(
			"source <(millrace generate completion bash)", "in this shell",
			"millrace generate completion zsh >\"${fpath[1]}/_millrace\"", "in every zsh",
			"millrace generate completion fish >~/.config/fish/completions/millrace.fish", "in every fish"),
		RunE: func(cmd *cobra.Command, args []string) error {
			script, ok := shells[args[0]]
			if !ok {
				return terminal.Usage("there is no completion for %q", args[0]).Suggest("one of " + strings.Join(names, ", "))
			}
			return script(cmd.Root(), t.Out)
		},
	}
}

func generateMan(t *terminal.Terminal) *cobra.Command {
	return &cobra.Command{
		Use: "man FOLDER", Short: "a manual page for each command", Args: command.Arguments(1, 1),
		Example: command.Examples("millrace generate man man && man -l man/millrace-stream-create.1", ""),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			root := cmd.Root()
			root.DisableAutoGenTag = true // omit the dated footer
			if err := doc.GenManTree(root, &doc.GenManHeader{Title: "MILLRACE", Section: "1", Source: "Millrace " + Version, Manual: "Millrace"}, args[0]); err != nil {
				return err
			}
			pages, err := filepath.Glob(filepath.Join(args[0], "millrace*.1"))
			if len(pages) == 0 {
				return errors.Join(err, terminal.Fail(terminal.Failed, "no page was written to %s", args[0]))
			}
			_, err = fmt.Fprintf(t.Out, "%s in %s\n", output.Plural(len(pages), "page"), args[0])
			return err
		},
	}
}

func generateGrafana(t *terminal.Terminal) *cobra.Command {
	return &cobra.Command{
		Use: "grafana FOLDER", Short: "Grafana dashboards: an overview, one stream, and one super stream", Args: command.Arguments(1, 1),
		Example: command.Examples("millrace generate grafana dashboards", "then import the files in Grafana"),
		RunE: func(_ *cobra.Command, args []string) error {
			paths, err := monitoring.WriteDashboards(args[0])
			if err != nil {
				return terminal.Explain(err).Suggest("a folder that you can write to")
			}
			_, err = fmt.Fprintln(t.Out, strings.Join(paths, "\n"))
			return err
		},
	}
}

func generateRules(t *terminal.Terminal) *cobra.Command {
	o := monitoring.DefaultRuleOptions
	cmd := &cobra.Command{
		Use: "prometheus-rules", Short: "alert rules for Prometheus", Args: command.Arguments(0, 0),
		Example: command.Examples(
			"millrace generate prometheus-rules >millrace.rules.yaml", "then list the file under rule_files",
			"millrace generate prometheus-rules --max-lag 1h", "allow consumers to be an hour behind"),
		RunE: func(*cobra.Command, []string) error {
			switch _, err := regexp.Compile(o.Job); {
			case err != nil || o.Job == "":
				return terminal.Usage("--job is %q, but must be a regular expression", o.Job).Suggest("--job 'millrace.*'")
			case o.MaxLag <= 0:
				return terminal.Usage("--max-lag must be above 0").Suggest("--max-lag 5m")
			case o.MaxConfirm <= 0 || o.MaxConfirm >= monitoring.ConfirmBucketMax:
				return terminal.Usage("--max-confirm must be above 0 and below %v, where the histogram ends", monitoring.ConfirmBucketMax).Suggest("--max-confirm 500ms")
			}
			return monitoring.WriteRules(t.Out, o)
		},
	}
	cmd.Flags().StringVar(&o.Job, "job", o.Job, "regular expression for the Prometheus jobs that scrape the nodes")
	cmd.Flags().DurationVar(&o.MaxLag, "max-lag", o.MaxLag, "alert if a consumer is further behind")
	cmd.Flags().DurationVar(&o.MaxConfirm, "max-confirm", o.MaxConfirm, "alert if over 1 % of the confirms take longer")
	return cmd
}
