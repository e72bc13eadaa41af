package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/wire/routing"
)

// This file completes arguments and the values of flags. A command's usage line says what each
// argument is, so a new command needs no code for it.

// pathFlag matches the flags that take a file or a folder.
var pathFlag = regexp.MustCompile(`(^|-)(file|dir|ca|cert|jwks)$|^(key|out|config|cpuprofile)$|(tls|from)-key$`)

// addCompletion sets up cmd and the commands below it.
func addCompletion(t *terminal.Terminal, cmd *cobra.Command) {
	for _, below := range cmd.Commands() {
		addCompletion(t, below)
	}
	if cmd.HasSubCommands() {
		return
	}
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		word := placeholder(cmd, len(args))
		files := strings.Contains(word, "FILE") || strings.Contains(word, "FOLDER")
		return complete(t, cmd, args, prefix, argumentLister(cmd, word), files)
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.NoOptDefVal != "" {
			return
		}
		// This fails only for a flag that has its own completion.
		_ = cmd.RegisterFlagCompletionFunc(f.Name, func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			return complete(t, cmd, args, prefix, flagLister(cmd, f.Name), pathFlag.MatchString(f.Name))
		})
	})
}

// complete returns the values that start with prefix. If there is none, files lets the shell offer paths.
func complete(t *terminal.Terminal, cmd *cobra.Command, args []string, prefix string, from lister, files bool) (values []string, _ cobra.ShellCompDirective) {
	if from != nil {
		l, cancel := newLookup(t, cmd, args)
		defer cancel()
		for _, value := range from(l) {
			// Clients choose names, and the scripts of some shells expand what they are given.
			if strings.HasPrefix(value, prefix) && !strings.ContainsAny(value, "$`") && string(terminal.Escape(nil, []byte(value))) == value {
				values = append(values, value)
			}
		}
	}
	if files && values == nil {
		return nil, cobra.ShellCompDirectiveDefault
	}
	slices.Sort(values)
	return slices.Compact(values), cobra.ShellCompDirectiveNoFileComp
}

// placeholder returns the word of the usage line for argument i, such as STREAM or FILE|STREAM.
func placeholder(cmd *cobra.Command, i int) string {
	usage, _, _ := strings.Cut(strings.NewReplacer(" | ", "|", "[", "", "]", "", "...", "…").Replace(cmd.Use), " --")
	words := strings.Fields(usage)[1:]
	if last := len(words) - 1; last >= 0 && i > last && strings.HasSuffix(words[last], "…") {
		i = last
	}
	if i >= len(words) {
		return ""
	}
	return strings.TrimSuffix(words[i], "…")
}

// forAllPartitions are the commands for streams that also take a super stream.
var forAllPartitions = []string{"stream describe", "stream retention", "stream trim", "stream export", "check stream", "replica list"}

// argumentLister returns nil for an argument that can be anything, such as a new name.
func argumentLister(cmd *cobra.Command, word string) lister {
	group := strings.Fields(cmd.CommandPath())[1]
	choices := strings.Split(word, "|")
	switch {
	case (word == "NAME" || word == "STREAM") && slices.Contains(forAllPartitions, group+" "+cmd.Name()):
		return readableNames
	case word == "NAME":
		return nameLister(group, cmd.Name())
	case word == "STREAM" && slices.Contains([]string{"publish", "consume", "tracking", "consumer"}, group):
		return readableNames
	case slices.Contains(choices, "STREAM"):
		return streamNames
	case len(choices) > 1:
		return fixed(slices.DeleteFunc(choices, func(c string) bool { return c != strings.ToLower(c) || c == "-" })...)
	case word == "NODE", group == "replica" && (word == "FROM" || word == "TO"):
		return nodeNames
	case word == "CONSUMER" && group == "consumer":
		return consumerNames
	case word == "FEED" && cmd.Name() != "create":
		return feedNames
	}
	return map[string]lister{
		"CONSUMER": trackedNames, "FROM": trackedNames, "TO": trackedNames, "USER": userNames, "VHOST": vhostNames,
		"ID": connectionNames, "TAG": fixed(admin.Tags...), "LIMIT": fixed(limitNames[group]...),
	}[word]
}

var limitNames = map[string][]string{"user": catalog.UserLimits, "vhost": catalog.VHostLimits}

// nameLister says what NAME stands for in a group of commands.
func nameLister(group, verb string) lister {
	switch verb {
	case "create", "add", "import":
		return nil
	case "grow":
		return superNames
	case "undelete", "purge":
		return listed(admin.DeletedPath, "streams", map[string]string{"stream": "name", "super": "super_stream"}[group])
	}
	return map[string]lister{
		"stream": streamNames, "check": streamNames, "bench": streamNames, "super": superNames, "user": userNames, "vhost": vhostNames,
		"policy": policyNames, "exchange": exchangeNames, "profile": profileNames,
	}[group]
}

// flagLister returns nil for a flag that can have any value.
func flagLister(cmd *cobra.Command, name string) lister {
	switch name {
	case "output", "format", "leader-locator": // their help is the list
		return fixed(strings.Split(strings.ReplaceAll(cmd.Flags().Lookup(name).Usage, " or ", ", "), ", ")...)
	case "stream":
		if usesStreamPort(cmd.Flags()) || cmd.Name() == "create" { // an address, or a stream of a mirror's source
			return nil
		}
		return readableNames
	}
	return map[string]lister{
		"vhost": vhostNames, "into-vhost": vhostNames, "node": nodeNames, "of": userNames, "profile": profileNames,
		"group": consumerNames, "name": trackedNames, "skip-stream": streamNames, "tags": fixed(admin.Tags...),
		"kind": fixed("offset", "writer"), "offset": fixed("first", "last", "next"), "routing": fixed(routing.Strategies()...),
		"log-level": fixed("trace", "debug", "info", "warn", "error", "off"), "log-format": fixed("text", "json"),
	}[name]
}
