package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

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
	f.measurement("free_bytes", float64(d.FreeBytes))
	f.measurement("total_bytes", float64(d.TotalBytes))
	f.measurement("low_below_bytes", float64(d.LowBelowBytes))
	f.measurement("alarm_below_bytes", float64(d.AlarmBelowBytes))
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
