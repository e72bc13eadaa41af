package cli

import (
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func checkQuorum(t *terminal.Terminal) *cobra.Command {
	var l apiCall
	cmd := &cobra.Command{
		Use: "quorum [NODE]", Short: "can a node be stopped without losing quorum?", Args: command.Arguments(0, 1),
		Long: `Checks whether NODE (by default the node at --addr) can be stopped now. It can
if every stream would confirm messages again within seconds and the metadata
could still change. A replica is in sync if it would soon confirm a message
published now. The check ignores replicas on a node that is down, drained, nearly out
of disk space or does not answer. Exit 0: you can stop the node; 2: you should
not; 3: unknown.`,
		Example: command.Examples(
			"millrace check quorum", "the node at --addr",
			"until millrace check quorum n2; do sleep 1; done", "before n2 is upgraded"),
	}
	l.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		node := ""
		if len(args) == 1 {
			node = args[0]
		} else {
			c, err := l.cluster(cmd.Context())
			if err != nil {
				return unknown(err)
			}
			node = c.Node
		}
		var check admin.StopCheck
		if err := l.Call(cmd.Context(), "GET", "/api/v1/cluster/members/"+url.PathEscape(node)+"/stop", nil, &check); err != nil {
			return unknown(err)
		}
		if err := output.PrintOne(t.Out, l.format, check, func(w io.Writer) error { return showStop(w, &check) }); err != nil {
			return err
		}
		if !check.Safe {
			return terminal.Fail(checkCritical, "%s must not be stopped now", check.Node).
				Suggest("millrace cluster members", "millrace replica list STREAM    who is behind")
		}
		return nil
	}
	return cmd
}

// unknown gives err the exit code of a check that could not be completed.
func unknown(err error) error {
	p := *terminal.Explain(err)
	p.Code = checkUnknown
	return &p
}

func showStop(w io.Writer, c *admin.StopCheck) error {
	lines := []string{}
	if c.Metadata != "" {
		lines = append(lines, "metadata: "+c.Metadata)
	}
	if c.Restart != "" {
		lines = append(lines, "keys: "+c.Restart)
	}
	for i, s := range c.Streams {
		if i == 10 {
			lines = append(lines, fmt.Sprintf("and %d more streams", len(c.Streams)-i))
			break
		}
		lines = append(lines, "stream "+s)
	}
	if c.Safe {
		lines = append(lines, fmt.Sprintf("%s may be stopped: metadata and %s with a replica there keep their quorum", c.Node, output.Plural(c.Checked, "stream")))
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}
