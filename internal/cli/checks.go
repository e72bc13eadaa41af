package cli

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/internal/cli/command"
	"github.com/millrace/millrace/internal/cli/output"
	"github.com/millrace/millrace/internal/cli/remote"
	"github.com/millrace/millrace/internal/cli/terminal"
)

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

func checkReady(t *terminal.Terminal) *cobra.Command {
	return newCheck(t, "ready", "does the node serve clients?",
		`Asks /readyz of the node at --addr, which needs no login. Critical: the node is
starting or stopping, has no majority, or its disk has failed. Unknown: it does not answer.`,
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

func checkCluster(t *terminal.Terminal) *cobra.Command {
	return newCheck(t, "cluster", "are all nodes and streams healthy?",
		`Critical: clients suffer or messages are at risk. A stream or the metadata has no
leader, a replica has stopped, a disk has failed, or the node that is asked is not
ready. Warning: a node is down or low on disk, or a replica does not count.`,
		"millrace check cluster --format nagios", "for a monitoring system", 0, nil,
		func(p *checkFlags, cmd *cobra.Command, _ []string, f *checkResult) error {
			var c admin.Cluster
			if err := p.Call(cmd.Context(), "GET", "/api/v1/cluster", nil, &c); err != nil {
				if errors.Is(err, remote.ErrNotReady) {
					f.Level = checkCritical
				}
				return err
			}
			judgeCluster(f, &c)
			return nil
		})
}

// problemsOf returns a cluster's problems with their levels. Older nodes send no levels, so it
// derives one from the cluster's state.
func problemsOf(c *admin.Cluster) []admin.Problem {
	if c.ProblemDetails != nil {
		return c.ProblemDetails
	}
	level := admin.LevelWarning
	if c.Removed || !c.Seen || c.WithoutLeader > 0 {
		level = admin.LevelCritical
	}
	var list []admin.Problem
	for _, text := range c.Problems {
		list = append(list, admin.Problem{Level: level, Text: text})
	}
	return list
}

func judgeCluster(f *checkResult, c *admin.Cluster) {
	f.Summary = fmt.Sprintf("%s up, %s led", output.Plural(len(c.Members), "node"), output.Plural(c.Streams, "stream"))
	for _, p := range problemsOf(c) {
		level := checkWarning
		if p.Level == admin.LevelCritical {
			level = checkCritical
		}
		f.because(level, "%s", p.Text)
	}
	f.figure("nodes", float64(len(c.Members)))
	f.figure("nodes_up", float64(nodesUp(*c)))
	f.figure("streams", float64(c.Streams))
	f.figure("streams_without_leader", float64(c.WithoutLeader))
	f.figure("streams_under_replicated", float64(c.UnderReplicated))
}

func checkStream(t *terminal.Terminal) *cobra.Command {
	return newCheck(t, "stream NAME", "can a stream be written and read, and are its replicas healthy?",
		`Critical: there is no such stream, it has no leader that answers, it is being restored, a
replica has stopped, or publishers are stopped since disks are low. Warning: a replica is
missing, is not in sync or has damaged segments, or the disk of its node is nearly full. A
replica is in sync if it would soon confirm what is published now.`,
		"millrace check stream orders", "", 1, inVHost,
		func(p *checkFlags, cmd *cobra.Command, args []string, f *checkResult) error {
			path := remote.StreamPath(p.vhost, args[0])
			var s admin.Stream
			var replicas []admin.Replica
			if err := p.Call(cmd.Context(), "GET", path, nil, &s); err != nil {
				if terminal.Explain(err).Code == terminal.NotFound {
					f.Level = checkCritical
				}
				return err
			}
			if err := p.Call(cmd.Context(), "GET", path+"/replicas", nil, &replicas); err != nil {
				return err
			}
			judgeStream(f, &s, replicas)
			return nil
		})
}

func judgeStream(f *checkResult, s *admin.Stream, replicas []admin.Replica) {
	counting := 0
	for _, r := range replicas {
		switch {
		case r.State == "stopped":
			f.because(checkCritical, "the replica on %s has stopped: %s", r.Node, r.Why)
		case r.InSync != nil && !*r.InSync:
			f.because(checkWarning, "the replica on %s is not in sync: %s", r.Node, r.Why)
		case r.NextOffset == nil: // older nodes don't send InSync
			f.because(checkWarning, "the replica on %s does not answer", r.Node)
		case !r.Voter:
			f.because(checkWarning, "the replica on %s does not count: %s", r.Node, r.State)
		default:
			counting++
		}
		if r.DiskAlarm {
			f.because(checkWarning, "the disk of %s is nearly full", r.Node)
		}
		if r.DiskPace == "slow" {
			f.because(checkWarning, "the disk of %s is slow", r.Node)
		}
		if r.DiskPace == "stalled" && r.Node == s.Leader {
			f.because(checkCritical, "the disk of its leader %s has stalled", r.Node)
		}
		if r.Damaged != nil && *r.Damaged > 0 {
			f.because(checkWarning, "the replica on %s has %s damaged", r.Node, output.Plural(*r.Damaged, "segment"))
		}
	}
	if s.MissingReplicas > 0 {
		f.because(checkWarning, "it lacks %s", output.Plural(s.MissingReplicas, "replica"))
	}
	switch {
	case s.Restoring:
		f.because(checkCritical, "it refuses clients until its restore or import has finished")
	case s.Leader == "":
		f.because(checkCritical, "it has no leader")
	case s.FiguresOf != s.Leader:
		f.because(checkCritical, "its leader %s does not answer", s.Leader)
	case s.PublishersStopped:
		f.because(checkCritical, "publishers are stopped: too many of its nodes are low on disk")
	}
	f.Summary = fmt.Sprintf("led by %s, %s in sync", s.Leader, output.Plural(counting, "replica"))
	f.figure("messages", float64(s.Messages))
	f.figure("user_bytes", float64(s.Bytes.User))
	f.figure("replicas", float64(len(replicas)))
	f.figure("replicas_in_sync", float64(counting))
}

func checkDisk(t *terminal.Terminal) *cobra.Command {
	return newCheck(t, "disk", "does the node's disk work, and has it enough space?",
		`Checks the disk of the node at --addr. Critical: the disk has failed or
stalled, or publishers are stopped because less than disk.free_min is free.
Warning: the disk is slow or has just stalled, or space is low enough to
trigger retention.`,
		"millrace check disk --addr http://n2.example.com:7080", "check n2", 0, nil,
		func(p *checkFlags, cmd *cobra.Command, _ []string, f *checkResult) error {
			var s admin.Status
			if err := p.Call(cmd.Context(), "GET", "/api/v1/status", nil, &s); err != nil {
				return err
			}
			return judgeDisk(f, &s)
		})
}

func judgeDisk(f *checkResult, s *admin.Status) error {
	d := s.Disk
	f.figure("free_bytes", float64(d.FreeBytes))
	f.figure("total_bytes", float64(d.TotalBytes))
	f.figure("low_below_bytes", float64(d.LowBelowBytes))
	f.figure("alarm_below_bytes", float64(d.AlarmBelowBytes))
	f.Summary = fmt.Sprintf("%s: %s free of %s", s.Node, output.Size(d.FreeBytes), output.Size(d.TotalBytes))
	if why := s.Health.DiskFailure; why != "" {
		f.because(checkCritical, "the disk of %s has failed: %s", s.Node, why)
		return nil
	}
	switch s.Health.DiskPace {
	case "stalled":
		f.because(checkCritical, "the disk of %s has stalled: a write or sync does not end", s.Node)
		return nil
	case "recovering":
		f.because(checkWarning, "the disk of %s has stalled, and has only just begun to answer again", s.Node)
	case "slow":
		f.because(checkWarning, "the disk of %s is slow", s.Node)
	}
	if d.Error != "" {
		return fmt.Errorf("%s could not measure its disk: %s", s.Node, d.Error)
	}
	switch d.Level {
	case "alarm":
		f.because(checkCritical, "%s: publishers are stopped, %s free of %s, the limit is %s", s.Node, output.Size(d.FreeBytes), output.Size(d.TotalBytes), output.Size(d.AlarmBelowBytes))
	case "low":
		f.because(checkWarning, "%s: %s free of %s, publishers stop below %s", s.Node, output.Size(d.FreeBytes), output.Size(d.TotalBytes), output.Size(d.AlarmBelowBytes))
	}
	return nil
}

// lagLimits are the thresholds of check lag. Zero means no limit.
type lagLimits struct {
	warning, critical       uint64 // messages
	warningAge, criticalAge time.Duration
}

func checkLag(t *terminal.Terminal) *cobra.Command {
	var limits lagLimits
	var reference, stream, warningAge, criticalAge string
	return newCheck(t, "lag", "is any consumer too far behind?",
		`Checks every reference that has stored an offset, connected or not. It reports
the consumers whose lag reaches a threshold, in messages or in age. Unless something
is critical, the result is unknown if no consumer matches, if a stream has no
leader, or if an age has a threshold and can't be read.

A consumer of a super stream is checked in each partition. Where it has stored no
offset, all messages count as unread.`,
		"millrace check lag --group billing --warning-age 1m --critical-age 10m", "one reference", 0,
		func(_ *checkFlags, cmd *cobra.Command) {
			cmd.Flags().Uint64Var(&limits.warning, "warning", 0, "lag in messages that gives a warning; 0 = never")
			cmd.Flags().Uint64Var(&limits.critical, "critical", 0, "lag in messages that is critical; 0 = never")
			cmd.Flags().StringVar(&warningAge, "warning-age", "", "age of the first unread message that gives a warning, such as 5m or 2h")
			cmd.Flags().StringVar(&criticalAge, "critical-age", "", "age of the first unread message that is critical")
			cmd.Flags().StringVar(&reference, "group", "", "only this reference")
			cmd.Flags().StringVar(&stream, "stream", "", "only this stream or super stream")
		},
		func(p *checkFlags, cmd *cobra.Command, _ []string, f *checkResult) error {
			for _, age := range []struct {
				text string
				into *time.Duration
			}{{warningAge, &limits.warningAge}, {criticalAge, &limits.criticalAge}} {
				d, ok := command.ParsePeriod(age.text)
				if age.text != "" && !ok {
					return terminal.Usage("%q is not an age, such as %s", age.text, command.PeriodExample)
				}
				*age.into = d
			}
			list, leaderless, err := p.readers(cmd.Context(), "", stream)
			if err != nil {
				return err
			}
			for _, name := range leaderless {
				f.because(checkUnknown, "%s has no leader to ask", name)
			}
			judgeLag(f, list, reference, limits)
			return nil
		})
}

func judgeLag(f *checkResult, list []readerLag, reference string, limits lagLimits) {
	most, oldest, ageless := uint64(0), time.Duration(0), 0
	consumers := map[[3]string]bool{} // a consumer of a super stream counts once
	for _, l := range list {
		if reference != "" && l.Reference.Reference != reference {
			continue
		}
		consumers[[3]string{l.VHost, cmp.Or(l.SuperStream, l.Stream), l.Reference.Reference}] = true
		age, ageText := time.Duration(0), "age unknown"
		if l.LagMS != nil {
			age = time.Duration(*l.LagMS) * time.Millisecond
			ageText = output.Period(age)
		} else {
			ageless++
		}
		most, oldest = max(most, *l.Lag), max(oldest, age)
		reaches := func(messages uint64, old time.Duration) bool {
			return messages > 0 && *l.Lag >= messages || old > 0 && age >= old
		}
		level := 0
		if reaches(limits.warning, limits.warningAge) {
			level = checkWarning
		}
		if reaches(limits.critical, limits.criticalAge) {
			level = checkCritical
		}
		if level > 0 {
			f.because(level, "%s on %s is %s behind, %s", l.Reference.Reference, l.Stream, output.Plural(*l.Lag, "message"), ageText)
		}
		if l.LagMS == nil && level != checkCritical && (limits.warningAge > 0 || limits.criticalAge > 0) {
			f.because(checkUnknown, "the age of the first message that %s has not read on %s is unknown", l.Reference.Reference, l.Stream)
		}
	}
	seen := len(consumers)
	if seen == 0 && reference != "" {
		f.because(checkUnknown, "found no stored offset of %s", reference)
	} else if seen == 0 {
		f.because(checkUnknown, "found no stored offset")
	}
	f.Summary = fmt.Sprintf("%s, at most %s and %s behind", output.Plural(seen, "consumer"), output.Plural(most, "message"), output.Period(oldest))
	if ageless > 0 {
		f.Summary += fmt.Sprintf(", apart from %s of unknown age", output.Plural(ageless, "lag"))
	}
	f.figure("readers", float64(seen))
	f.figure("lag_messages", float64(most))
	f.figure("lag_seconds", oldest.Seconds())
}
