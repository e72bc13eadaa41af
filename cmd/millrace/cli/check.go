package cli

import (
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// The check commands use the exit codes of monitoring systems, not those of package terminal.
const (
	checkCritical = 2
	checkUnknown  = 3
)

func checkCommand(t *terminal.Terminal) *cobra.Command {
	g := command.Group("check", "run health checks for monitoring and scripts",
		command.Examples("millrace check quorum n2", "may n2 be stopped?", "millrace check tls", "does a certificate expire soon?"), checkReady(t), checkCluster(t), checkQuorum(t), checkStream(t), checkLag(t), checkDisk(t), checkAdvertised(t), checkTLS(t))
	g.Long = `Each health check answers a question. The exit codes are those of monitoring systems: 0
yes, 1 yes, but perhaps not for long, 2 no, 3 unknown.`
	return g
}

// newCheck builds a check subcommand. named is its number of arguments.
func newCheck(t *terminal.Terminal, use, short, long, example, meaning string, named int, flags func(*checkFlags, *cobra.Command),
	check func(p *checkFlags, cmd *cobra.Command, args []string, f *checkResult) error) *cobra.Command {
	var p checkFlags
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Args: command.Arguments(named, named), Example: command.Examples(example, meaning)}
	p.addFlags(cmd, t)
	if flags != nil {
		flags(&p, cmd)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		subject := ""
		if len(args) == 1 {
			subject = args[0]
		}
		return p.run(cmd.Name(), subject, func(f *checkResult) error { return check(&p, cmd, args, f) })
	}
	return cmd
}

// inVHost adds --vhost to a check.
func inVHost(p *checkFlags, cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.vhost, "vhost", "/", "virtual host")
}
