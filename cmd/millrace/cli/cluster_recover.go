package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/segstore/chunk"
)

func clusterRecover(t *terminal.Terminal) *cobra.Command {
	var dir, format string
	var sure, dryRun, noGap, losesKeys bool
	cmd := &cobra.Command{
		Use: "recover", Short: "rebuild the cluster from one node after quorum is lost permanently", Args: command.Arguments(0, 0),
		Long: `Makes a stopped node the only one of its cluster. This is the last resort. Use it only if
so many of the nodes that vote on metadata are lost permanently that no quorum can come
back. If the cluster has a bucket, millrace restore --take-over may keep more; millrace
bucket list shows what the bucket has.

You lose the messages, stored offsets and changes that the lost nodes have confirmed and
this one does not have. You also lose every stream without a replica on this node. A damaged
replica continues with the messages before its damaged end. The other nodes are no longer
members. They must never come back with their old data, but they can join again with an
empty directory. If only some streams have lost quorum, use millrace stream recover.

A stream that may have lost messages continues after an offset gap, so that no consumer skips
a new one. The command names the consumers that may be ahead of another stream. Stop them
before you start the node, and rewind them once it runs.

Choose the node with the newest data, and start it afterwards as usual. Run the command as
root or as the node's user; the files keep their owner.`,
		Example: command.Examples(
			"millrace cluster recover --data-dir /var/lib/millrace --dry-run", "what would be lost",
			"millrace cluster recover --data-dir /var/lib/millrace", "asks for the node's name first"),
	}
	cmd.Flags().StringVar(&dir, "data-dir", dataDirOf(t), "the stopped node's folder (MILLRACE_DATA__DIR)")
	cmd.Flags().BoolVar(&sure, "i-understand-data-loss", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show what would be lost")
	command.AddNoGap(cmd, &noGap)
	command.AddAccept(cmd, command.Override{Kind: admin.FindingCompact, Meaning: acceptLostKeys, Given: &losesKeys})
	command.AddFormat(cmd, &format)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		plan, err := planClusterRecovery(cmd.Context(), dir, noGap)
		if err != nil {
			return recoveryProblem(err)
		}
		if err := plan.checkKeys(noGap, losesKeys); err != nil {
			return err
		}
		if dryRun {
			return output.PrintOne(t.Out, format, plan, func(w io.Writer) error { return showRecovery(w, plan, "would be") })
		}
		if !sure {
			var warning strings.Builder
			_ = showRecovery(&warning, plan, "will be")
			if !t.InTTY {
				return terminal.Usage("there is no terminal to confirm on:\n%s", terminal.Paragraph(strings.TrimRight(warning.String(), "\n"))).Suggest("--i-understand-data-loss   to skip the confirmation")
			}
			if err := terminal.Confirm(t, warning.String()+terminal.Sprintf("This keeps only node %s.", plan.Node), string(plan.Node)); err != nil {
				return err
			}
		}
		if err := membership.Recover(dir, plan.gaps); err != nil {
			return recoveryProblem(err)
		}
		return output.PrintOne(t.Out, format, plan, func(w io.Writer) error { return showRecovery(w, plan, "are") })
	}
	return cmd
}

// clusterRecovery is the plan and the result of cluster recover.
type clusterRecovery struct {
	membership.Recovery
	Streams []admin.RecoveredStream `json:"streams"` // the kept ones
	Ahead   []output.ConsumerAhead  `json:"consumers_ahead,omitempty"`
	Warning string                  `json:"warning,omitempty"`
	// Bucket is the URL of the cluster's folder, which may have more than this node.
	Bucket   string          `json:"bucket,omitempty"`
	Findings []admin.Finding `json:"findings,omitempty"` // none of them blocks

	gaps map[chunk.Incarnation]chunk.Holes
}

func planClusterRecovery(ctx context.Context, dir string, noGap bool) (_ *clusterRecovery, err error) {
	r := &clusterRecovery{Streams: []admin.RecoveredStream{}, gaps: map[chunk.Incarnation]chunk.Holes{}}
	if r.Recovery, err = membership.PlanRecovery(dir); err != nil {
		return nil, err
	}
	survivors, err := hosting.Survey(ctx, dir, r.Node, r.Catalog)
	if err != nil {
		return nil, err
	}
	if b := r.Catalog.Bucket(); b.Started() && b.Replaced == 0 {
		r.Bucket = b.URL + "/" + b.Cluster
	}
	if !noGap && r.Catalog.Agreed() < catalog.Release04 {
		r.Warning = "there is no offset gap, because that needs version 0.4.0 on all nodes; consumers that have read lost messages will skip new ones"
		noGap = true
	}
	now := chunk.Timestamp(time.Now().UnixMilli())
	for i := range survivors {
		r.add(&survivors[i], noGap, now)
	}
	if slices.ContainsFunc(r.Streams, func(s admin.RecoveredStream) bool { return s.ContinuesAt > s.NextOffset }) {
		r.Findings = admin.KafkaGapFindings(r.Catalog)
	}
	mayBeAhead := admin.BesideShortened(r.Streams)
	for i := range survivors {
		if s := survivors[i].Stream; len(r.Lost) > 0 || mayBeAhead(s.VHost, s.Name) {
			for _, name := range slices.Sorted(slices.Values(survivors[i].Consumers)) {
				r.Ahead = append(r.Ahead, output.Ahead(s.VHost, s.Name, name, nil))
			}
		}
	}
	return r, nil
}

// checkKeys refuses to continue a compact topic from an inconsistent copy, unless the operator has accepted that.
func (r *clusterRecovery) checkKeys(noGap, accepted bool) error {
	findings, err := admin.CompactFindings(r.Streams, noGap)
	if err != nil {
		return terminal.Fail(terminal.Unsafe, "%w", err)
	}
	for _, f := range findings {
		if !accepted {
			return terminal.Fail(terminal.Unsafe, "%s", f.Text).Suggest(f.Remedy, f.Accept+"    go on anyway")
		}
		f.Severity = admin.Accepted
		r.Findings = append(r.Findings, f)
	}
	return nil
}

// add plans how one stream continues.
func (r *clusterRecovery) add(v *hosting.Survivor, noGap bool, now chunk.Timestamp) {
	s := v.Stream
	next := max(v.Remains.Next, s.Origin.FirstOffset)
	complete := s.CompleteAlone(v.Remains) && v.Remains.Consistent()
	// A sole replica that does not open loses nothing now. Its files return, or stream recover leaves the gap.
	waits := v.Err != nil && len(s.Replicas) == 1
	gaps := s.GapsAfterRecovery(next, complete || waits, noGap, now)
	r.gaps[s.Incarnation] = gaps
	entry := admin.RecoveredStream{
		VHost: s.VHost, Stream: s.Name, From: string(r.Node), GivenUp: []string{}, Complete: complete, DamagedSegments: v.Remains.DamagedSegments,
		NextOffset: uint64(next), ContinuesAt: uint64(max(next, gaps.Reached(next).End())), Inconsistent: admin.LosesKeys(s, v.Remains),
	}
	for _, replica := range s.Replicas {
		if replica.Node != r.Node {
			entry.GivenUp = append(entry.GivenUp, string(replica.Node))
		}
	}
	if v.Err != nil {
		entry.Error = fmt.Sprintf("its replica does not open, and counts as empty (%v); if you can repair it, repeat this command before you start the node", v.Err)
	}
	r.Streams = append(r.Streams, entry)
}

func recoveryProblem(err error) error {
	return terminal.Fail(terminal.Failed, "the metadata can't be recovered: %w", err).
		Because("it is safe to try again").
		Suggest("stop the node first; --data-dir must be the folder that it was started with")
}

func showRecovery(w io.Writer, r *clusterRecovery, tense string) error {
	if r.Bucket != "" {
		_, _ = terminal.Fprintf(w, "A take-over of the bucket may keep more messages and streams than this node has. Compare before you start it:\n"+
			"  %s\n  %s    on a new cluster, in place of this recovery\n\n",
			shell.Millrace("bucket list", r.Bucket).With("--streams"), shell.Millrace("restore", r.Bucket).With("--take-over"))
	}
	var nodes []string
	for _, n := range r.GivenUp {
		nodes = append(nodes, string(n))
	}
	_, err := terminal.Fprintf(w, "Node %s goes on alone as cluster %s.\nNodes that %s given up: %s\nStreams: %d kept, %d %s lost%s\n",
		r.Node, r.Cluster, tense, cmp.Or(strings.Join(nodes, ", "), "nobody"), r.Kept, len(r.Lost), tense, nameList(r.Lost))
	for i := range r.Streams {
		if s := &r.Streams[i]; !s.Complete && err == nil {
			err = showRecoveredStream(w, s, tense != "are")
		}
	}
	if r.Warning != "" {
		fmt.Fprintln(w, r.Warning)
	}
	for _, f := range r.Findings {
		fmt.Fprintln(w, "note:", f.Text)
	}
	if len(r.GivenUp) > 0 {
		fmt.Fprintln(w, output.NewerStreams)
	}
	return cmp.Or(err, showConsumerAdvice(w, r.Streams, r.Ahead, admin.UsesKafka(r.Catalog)))
}
