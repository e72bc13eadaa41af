package cli

import (
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// Version is this binary's version. A release build sets it with -ldflags. Other nodes learn it
// from the metadata; see catalog.KnownBy.
var Version = "0.11.0-dev"

type versionInfo struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // built from an edited tree
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func versionCommand(t *terminal.Terminal) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "version", Short: "print the version", Args: command.Arguments(0, 0),
		Example: command.Examples("millrace version", "", "millrace version -o json", "for scripts"),
		RunE: func(*cobra.Command, []string) error {
			return printVersion(t, format)
		},
	}
	command.AddFormat(cmd, &format)
	return cmd
}

func printVersion(t *terminal.Terminal, format string) error {
	v := currentVersion()
	return output.Printf(t.Out, format, v, "millrace %s\n%s %s%s\n", v.Version, v.Go, v.Platform, commitText(v))
}

func currentVersion() versionInfo {
	v := versionInfo{Version: Version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, s := range build.Settings {
			switch s.Key {
			case "vcs.revision":
				v.Commit = s.Value
			case "vcs.modified":
				v.Modified = s.Value == "true"
			}
		}
	}
	return v
}

func commitText(v versionInfo) string {
	switch {
	case v.Commit == "":
		return ""
	case v.Modified:
		return " commit " + v.Commit + " with changes"
	}
	return " commit " + v.Commit
}
