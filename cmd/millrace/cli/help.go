package cli

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// helpTemplate puts the examples first: most users who ask for help want a line to
// copy.
const helpTemplate = `{{with .Example}}{{.}}

{{end}}{{with (or .Long .Short)}}{{.}}

{{end}}usage: {{if .HasAvailableSubCommands}}{{.CommandPath}} COMMAND{{else}}{{.UseLine}}{{end}}
{{if .Groups}}{{range $group := .Groups}}
{{.Title}}{{range $.Commands}}{{if eq .GroupID $group.ID}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}
{{end}}{{else if .HasAvailableSubCommands}}{{range .Commands}}{{if .IsAvailableCommand}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}
{{end}}{{if .HasAvailableLocalFlags}}
{{flagHelp .LocalFlags | trimTrailingWhitespaces}}
{{end}}`

func init() { cobra.AddTemplateFunc("flagHelp", flagHelp) }

// addSection adds commands that the help lists under one title.
func addSection(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = title
		root.AddCommand(cmd)
	}
}

// flagHelp explains a command's own flags, and only names those for connecting.
func flagHelp(flags *pflag.FlagSet) string {
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	var connecting []string
	flags.VisitAll(func(f *pflag.Flag) {
		if isConnecting(flags, f.Name) {
			connecting = append(connecting, "--"+f.Name)
		} else {
			own.AddFlag(f)
		}
	})
	if connecting == nil {
		return flagUsages(own)
	}
	return flagUsages(own) + "\n" + shell.Millrace("help connecting").String() + " explains " + strings.Join(connecting, " ")
}

// flagUsages lists flags without the "[=true|false]" that pflag appends to each switch.
func flagUsages(flags *pflag.FlagSet) string {
	plain := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		shown := *f
		if f.Value.Type() == "bool" {
			shown.Value = struct{ pflag.Value }{f.Value} // hides the method by which pflag knows a switch
		}
		plain.AddFlag(&shown)
	})
	return plain.FlagUsages()
}

// isConnecting reports whether a flag says how to reach a node or log in.
func isConnecting(flags *pflag.FlagSet, name string) bool {
	switch name {
	case "profile", "addr", "user", "password-file", "tls", "ca", "cert", "key", "insecure":
		return flags.Lookup("profile") != nil
	}
	return false
}

// usesStreamPort tells the commands of the stream protocol from those of the HTTP API. Some of the latter have one of these flags.
func usesStreamPort(flags *pflag.FlagSet) bool {
	return flags.Lookup("tls") != nil && flags.Lookup("stream") != nil
}

// connectingTopic returns the page "millrace help connecting".
func connectingTopic(t *terminal.Terminal) *cobra.Command {
	api := pflag.NewFlagSet("", pflag.ContinueOnError)
	port := pflag.NewFlagSet("", pflag.ContinueOnError)
	new(remote.API).AddFlags(api, t)
	new(remote.StreamPort).AddFlags(port, t, "")
	api.AddFlagSet(port)
	// Each command explains its own.
	api.Lookup("timeout").Hidden = true
	api.Lookup("vhost").Hidden = true
	topic := &cobra.Command{
		Use: "connecting", Short: "the flags for reaching a node and logging in",
		Long: `Every command takes the node as --addr: a host, or the URL of its HTTP API.

publish, consume and bench connect to the stream port, and have --tls. For them, HOST:PORT is
that port, and the default comes from MILLRACE_STREAM. With a URL they ask the node for the
port, which needs the tag monitoring.

A flag overrides the environment, which overrides the profile. millrace profile add saves
these flags under a name.

` + flagUsages(api),
	}
	topic.SetHelpTemplate("{{.Long}}")
	return topic
}
