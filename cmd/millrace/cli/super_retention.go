package cli

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// This file has stream retention and stream trim for super streams. Neither is atomic, and both can be repeated.

type partitionRetention struct {
	Stream string `json:"stream"`
	admin.Retention
}

func (c *retentionCall) onSuper(ctx context.Context, super *admin.SuperStream) error {
	partitions := partitionsOf(super)
	if err := c.confirm(ctx, super.Name, partitions...); err != nil {
		return err
	}
	results := make([]partitionRetention, len(partitions))
	table := output.NewListing(output.Left("PARTITION"), output.Left("RETENTION").Formerly("LIMITS"), output.Left("OUTCOME"), output.Wide(output.Left("SOURCES")))
	for i, p := range partitions {
		r, err := c.send(ctx, p.Name, c.mode)
		if changes := c.mode.set || c.mode.run; err != nil && changes && i > 0 {
			return c.stoppedAt(p.Name, i, err)
		}
		if err != nil {
			return err
		}
		effect := outcome(&r, c.mode)
		if r.Unknown != "" {
			effect = "unknown: " + r.Unknown
		}
		results[i] = partitionRetention{p.Name, r}
		table.Add(results[i], p.Name, limitsText(r.Limits()), effect, retentionSources(&r))
	}
	if c.format == "csv" {
		return c.print(table)
	}
	return output.PrintOne(c.Terminal.Out, c.format, superResult[partitionRetention]{super.Name, results}, func(io.Writer) error { return c.print(table) })
}

type partitionTrim struct {
	Stream string `json:"stream"`
	admin.Trimmed
}

// trimSuper tries the trim in every partition before it deletes in any.
func (c *confirmedCall) trimSuper(ctx context.Context, super *admin.SuperStream, request admin.TrimRequest) error {
	partitions := partitionsOf(super)
	if request.BeforeOffset != nil && len(partitions) > 0 {
		return terminal.Usage("%q is a super stream, and each of its partitions has its own offsets", super.Name).Suggest(
			shell.Millrace("stream trim", partitions[0].Name).In(c.vhost).With("--before", *request.BeforeOffset).Explained("for one partition"),
			"--before @TIME or --all    for all partitions")
	}
	request.DryRun = true
	trims := make([]partitionTrim, len(partitions))
	for i, p := range partitions {
		trims[i].Stream = p.Name
		if err := c.Call(ctx, "POST", remote.StreamPath(c.vhost, p.Name)+"/trim", request, &trims[i].Trimmed); err != nil {
			return err
		}
	}
	if !c.dry {
		if err := c.applyTrims(ctx, super.Name, trims, request.All); err != nil {
			return err
		}
	}
	var text strings.Builder
	for _, trim := range trims {
		terminal.Fprintf(&text, "%s: %s\n", trim.Stream, trimmedText(trim.Trimmed, request.All))
	}
	return c.done(superResult[partitionTrim]{super.Name, trims}, "%s", terminal.Paragraph(text.String()))
}

// applyTrims asks once, and replaces each dry run with the result of the real trim.
func (c *confirmedCall) applyTrims(ctx context.Context, name string, trims []partitionTrim, all bool) error {
	var messages, bytes uint64
	for i := range trims {
		trims[i].DryRun = false
		messages += trims[i].Deletes.Messages
		bytes += trims[i].Deletes.UserBytes
	}
	if !slices.ContainsFunc(trims, func(trim partitionTrim) bool { return deletesAny(trim.Trimmed) }) {
		return nil
	}
	warning := terminal.Sprintf("This deletes from %s: %s, which frees %s.", name, output.Plural(messages, "message"), output.Size(bytes))
	if all {
		warning += arrivalsGoToo
	}
	if err := c.confirm(warning, name); err != nil {
		return err
	}
	for i, trim := range trims {
		request := admin.TrimRequest{BeforeOffset: &trim.FirstOffset} // only what the user has seen
		if all {
			request = admin.TrimRequest{All: true}
		} else if !deletesAny(trim.Trimmed) {
			continue
		}
		if err := c.Call(ctx, "POST", remote.StreamPath(c.vhost, trim.Stream)+"/trim", request, &trims[i].Trimmed); err != nil {
			return c.stoppedAt(trim.Stream, i, err)
		}
	}
	return nil
}
