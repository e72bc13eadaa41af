package cli

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

var rewrite = flag.Bool("rewrite", false, "write the page of commands anew")

// sharedFlags are explained once. Most commands connect to a node and have them.
var sharedFlags = []string{"profile", "addr", "user", "password-file", "vhost", "timeout", "output", "sort", "watch", "tls", "ca", "cert", "key", "insecure"}

// TestPage keeps docs/reference/commands.md equal to the commands; make docs writes it.
func TestPage(t *testing.T) {
	const page = "../../../docs/reference/commands.md"
	want := commandsPage()
	if *rewrite {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil || string(got) != want {
		t.Errorf("docs/reference/commands.md is out of date, %v: run `make docs`", err)
	}
}

func commandsPage() string {
	var b strings.Builder
	all := commandsOf(newRoot(&terminal.Terminal{Getenv: func(string) string { return "" }}))
	b.WriteString("# Commands\n\n`make docs` writes this page. `millrace COMMAND --help` has examples.\n\n## Flags of many commands\n\n")
	shared := pflag.NewFlagSet("", pflag.ContinueOnError)
	for _, c := range all {
		for _, name := range sharedFlags {
			if f := c.Flags().Lookup(name); f != nil && shared.Lookup(name) == nil {
				shared.AddFlag(f)
			}
		}
	}
	writeFlags(&b, shared, nil)
	for _, c := range all {
		fmt.Fprintf(&b, "\n## %s\n\n%s\n\n    %s\n", c.CommandPath(), asSentence(c.Short), strings.TrimSuffix(c.UseLine(), " [flags]"))
		if c.Flags().Lookup("stream-addr") != nil {
			b.WriteString("\nIts flags are the [settings](settings.md).\n")
			continue
		}
		b.WriteString("\n")
		writeFlags(&b, c.LocalFlags(), append(sharedFlags, "help"))
	}
	return strings.ReplaceAll(b.String(), "\n\n\n", "\n\n")
}

// commandsOf lists the commands that do something themselves.
func commandsOf(c *cobra.Command) (all []*cobra.Command) {
	if !c.HasAvailableSubCommands() {
		return []*cobra.Command{c}
	}
	for _, below := range c.Commands() {
		if below.IsAvailableCommand() {
			all = append(all, commandsOf(below)...)
		}
	}
	return all
}

func writeFlags(b *strings.Builder, flags *pflag.FlagSet, without []string) {
	head := "| flag | default | meaning |\n|---|---|---|\n"
	cell := strings.NewReplacer("|", `\|`, "<", "&lt;", "\n", " ")
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden || slices.Contains(without, f.Name) {
			return
		}
		kind, usage := pflag.UnquoteUsage(f)
		initial := "–"
		if !slices.Contains([]string{"", "false", "[]", "0"}, f.DefValue) {
			initial = "`" + f.DefValue + "`"
		}
		fmt.Fprintf(b, "%s| `%s` | %s | %s |\n", head, strings.TrimSpace("--"+f.Name+" "+kind), initial, cell.Replace(usage))
		head = ""
	})
}

func asSentence(short string) string {
	if !strings.HasSuffix(short, ".") && !strings.HasSuffix(short, "?") {
		short += "."
	}
	return strings.ToUpper(short[:1]) + short[1:]
}
