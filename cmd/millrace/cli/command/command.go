package command

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// Group is a command that only has subcommands.
func Group(use, short, example string, subcommands ...*cobra.Command) *cobra.Command {
	g := &cobra.Command{Use: use, Short: short, Example: example, Args: NoSubcommand, RunE: Help}
	g.AddCommand(subcommands...)
	return g
}

// Help is a RunE function that prints the command's help.
func Help(cmd *cobra.Command, _ []string) error { return cmd.Help() }

// NoSubcommand rejects an unknown subcommand and suggests a similar one.
func NoSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	p := terminal.Usage("%q is not a command of %s", args[0], cmd.CommandPath())
	if lines := Hints(cmd, args[0]); len(lines) > 0 {
		return p.Suggest(lines...)
	}
	cmd.SuggestionsMinimumDistance = 2
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		line := cmd.CommandPath() + " " + near[0]
		for _, arg := range args[1:] {
			line += " " + shell.Words(arg)
		}
		return p.Suggest(line)
	}
	return p.Suggest(cmd.CommandPath() + " --help")
}

// Arguments checks the number of arguments. It also rejects empty ones, so that an unset variable
// in a script can't change what the command does.
func Arguments(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if slices.Contains(args, "") {
			return terminal.Usage("%s got an empty argument", cmd.CommandPath()).Suggest(cmd.UseLine())
		}
		if len(args) >= least && len(args) <= most {
			return nil
		}
		p := terminal.Usage("%s got %s but needs at least %s", cmd.CommandPath(), output.Plural(len(args), "argument"), output.Plural(least, "argument"))
		if len(args) > most {
			p = terminal.Usage("%s got extra arguments: %q", cmd.CommandPath(), strings.Join(args[most:], " "))
		}
		return p.Suggest(cmd.UseLine(), cmd.CommandPath()+" --help")
	}
}

// Examples formats pairs of a command line and its explanation in two columns.
func Examples(pairs ...string) string {
	width := 0
	for i := 0; i < len(pairs); i += 2 {
		width = max(width, utf8.RuneCountInString(pairs[i]))
	}
	var lines []string
	for i := 0; i < len(pairs); i += 2 {
		line := "  " + pairs[i] + strings.Repeat(" ", width-utf8.RuneCountInString(pairs[i])) + "   " + pairs[i+1]
		lines = append(lines, strings.TrimRight(line, " "))
	}
	return strings.Join(lines, "\n")
}

// AddFormat declares -o and checks its value before the command runs.
func AddFormat(cmd *cobra.Command, format *string) {
	cmd.Flags().StringVarP(format, "output", "o", "table", strings.Join(output.Formats, ", "))
	cmd.PreRunE = func(*cobra.Command, []string) error { return output.CheckFormat(*format) }
}
