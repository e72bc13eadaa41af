package cli

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// watchable are the names of the commands that only show a node's state.
var watchable = []string{"status", "list", "describe", "info", "members", "leader", "lag", "groups", "get", "deleted", "bindings", "events"}

// watchMin keeps --watch from loading the cluster.
const watchMin = 100 * time.Millisecond

// addWatch gives --watch to the watchable commands below cmd. A check answers by its exit code, so it
// has none.
func addWatch(t *terminal.Terminal, cmd *cobra.Command) {
	for _, below := range cmd.Commands() {
		if below.Name() != "check" {
			addWatch(t, below)
		}
	}
	if !slices.Contains(watchable, cmd.Name()) || cmd.Flags().Lookup("addr") == nil {
		return
	}
	every := cmd.Flags().DurationP("watch", "w", 0, "refresh the output until Ctrl-C; --watch=10s sets the interval")
	cmd.Flags().Lookup("watch").NoOptDefVal = "2s"
	once := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch wait, _ := cmd.Flags().GetBool("wait"); {
		case !cmd.Flags().Changed("watch"):
			return once(cmd, args)
		case wait:
			return terminal.Usage("--wait and --watch both repeat the command").Suggest("only one of them")
		case *every < watchMin:
			return terminal.Usage("--watch must be at least %v", watchMin).Suggest("--watch=1s")
		}
		return watch(cmd.Context(), t, cmd.CommandPath(), *every, func() error { return once(cmd, args) })
	}
}

// watch repeats show until ctx ends. It continues through an outage, but stops after a usage error or refused access.
// Those would only recur, and the node would count each failed login.
func watch(ctx context.Context, t *terminal.Terminal, title string, every time.Duration, show func() error) (final error) {
	for {
		t.Redraw(title+"   "+time.Now().Format(time.TimeOnly), func() bool {
			err := show()
			if err != nil && slices.Contains([]int{terminal.BadUsage, terminal.NotAllowed}, terminal.Explain(err).Code) {
				final = err
			}
			if final != nil || ctx.Err() != nil {
				return false
			}
			terminal.Report(t.Err, err)
			return true
		})
		if final != nil {
			return final
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(every):
		}
	}
}
