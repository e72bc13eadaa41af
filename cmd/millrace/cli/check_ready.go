package cli

import (
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func checkReady(t *terminal.Terminal) *cobra.Command {
	return newCheck(t, "ready", "does the node serve clients?",
		`Asks /readyz of the node at --addr, which needs no login. Critical: the node is
starting or stopping, has no quorum, or its disk has failed. Unknown: it does not answer.`,
		"millrace check ready", "the health check of a container", 0, nil,
		func(p *checkFlags, cmd *cobra.Command, _ []string, f *checkResult) error {
			why, err := p.Unready(cmd.Context())
			f.Summary = "ready"
			if why != "" {
				f.because(checkCritical, "%s", why)
			}
			return err
		})
}
