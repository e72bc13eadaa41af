package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

func checkStream(t *terminal.Terminal) *cobra.Command {
	return newCheck(t, "stream NAME", "can a stream be written and read, and are its replicas healthy?",
		`Critical: there is no such stream, it has no leader that answers, it is being restored, a
replica has stopped, or publishers are stopped since disks are low. Warning: a replica is
missing, is not in sync or has damaged segments, or the disk of its node is nearly full. A
replica is in sync if it would soon confirm what is published now. A super stream gets
the result of its worst partition.`,
		"millrace check stream orders", "", 1, inVHost,
		func(p *checkFlags, cmd *cobra.Command, args []string, f *checkResult) error {
			path := remote.StreamPath(p.vhost, args[0])
			var s admin.Stream
			var replicas []admin.Replica
			if err := p.Call(cmd.Context(), "GET", path, nil, &s); err != nil {
				err = p.orSuper(cmd.Context(), args[0], err, func(super *admin.SuperStream) error { return p.judgeSuper(cmd.Context(), f, super) })
				if isMissing(err) {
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

// judgeSuper checks each partition, and adds up the measurements.
func (q *vhostCall) judgeSuper(ctx context.Context, f *checkResult, super *admin.SuperStream) error {
	partitions := partitionsOf(super)
	inSync := 0
	if len(partitions) == 0 {
		f.because(checkCritical, "it has no partitions")
	}
	for _, p := range partitions {
		var replicas []admin.Replica
		if err := q.Call(ctx, "GET", remote.StreamPath(p.VHost, p.Name)+"/replicas", nil, &replicas); err != nil {
			return err
		}
		var part checkResult
		inSync += judgeStream(&part, &p, replicas)
		for _, reason := range part.Reasons {
			f.because(part.Level, "%s: %s", p.Name, reason)
		}
		for i, sum := range f.Measurements {
			part.Measurements[i].Value += sum.Value
		}
		f.Measurements = part.Measurements
	}
	f.Summary = fmt.Sprintf("%s led, %s in sync", output.Plural(len(partitions), "partition"), output.Plural(inSync, "replica"))
	return nil
}

// judgeStream returns the number of replicas that are in sync.
func judgeStream(f *checkResult, s *admin.Stream, replicas []admin.Replica) (counting int) {
	for _, r := range replicas {
		switch {
		case r.State == "stopped":
			f.because(checkCritical, "the replica on %s has stopped: %s", r.Node, r.Why)
		case r.InSync != nil && !*r.InSync:
			f.because(checkWarning, "the replica on %s is not in sync: %s", r.Node, r.Why)
		case r.NextOffset == nil:
			f.because(checkWarning, "the replica on %s does not answer", r.Node)
		case !r.Voter:
			f.because(checkWarning, "the replica on %s does not vote: %s", r.Node, r.State)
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
	case s.StatsOf != s.Leader:
		f.because(checkCritical, "its leader %s does not answer", s.Leader)
	case lacksQuorum(replicas):
		f.because(checkCritical, "it has lost quorum")
	case s.PublishersStopped:
		f.because(checkCritical, "publishers are stopped: too many of its nodes are low on disk")
	}
	f.Summary = fmt.Sprintf("led by %s, %s in sync", s.Leader, output.Plural(counting, "replica"))
	f.measurement("messages", float64(s.Messages))
	f.measurement("user_bytes", float64(s.UserBytes()))
	f.measurement("replicas", float64(len(replicas)))
	f.measurement("replicas_in_sync", float64(counting))
	return counting
}

// lacksQuorum reports whether half or more of the voters don't answer.
func lacksQuorum(replicas []admin.Replica) bool {
	var voters, silent int
	for _, r := range replicas {
		if !r.Voter {
			continue
		}
		voters++
		if r.NextOffset == nil {
			silent++
		}
	}
	return silent > 0 && 2*silent >= voters
}
