package backups

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/segstore/chunk"
)

// The outcomes for a stream. Scripts read them from the JSON output.
const (
	wouldExport    = "would export"
	exported       = "exported"
	wouldImport    = "would import"
	imported       = "imported"
	importedBefore = "already imported"
	skipped        = "skipped"
	empty          = "empty" // a bucket has only its definition
)

// streamReport is the result for one stream.
type streamReport struct {
	VHost    string `json:"vhost"`
	Name     string `json:"name"`
	Outcome  string `json:"outcome"`
	Messages uint64 `json:"messages"`
	Resumed  uint64 `json:"resumed_messages"` // that an interrupted run had copied
	archive.Extent
	// ContinuesAt is the offset of the first new message after an import or a restore.
	ContinuesAt   *chunk.Offset `json:"continues_at,omitempty"`
	StoredOffsets int           `json:"stored_offsets"`
	Sequences     int           `json:"sequences"`
	// ReadFrom names the node whose copy this run has read in place of a leader's.
	ReadFrom string `json:"read_from,omitempty"`
	MayLack  string `json:"may_lack,omitempty"`
	// Incarnation is the stream's unique id in a bucket, and SavedMillis is the time of the snapshot that is restored.
	Incarnation chunk.Incarnation `json:"incarnation,omitzero"`
	SavedMillis int64             `json:"saved_ms,omitempty"`

	checksum uint32          // of the file
	version  archive.Version // that the file needs
	uncut    bool            // it could not end at the backup's cutoff
}

func (r *streamReport) key() plan.Key { return plan.KeyOf(r.VHost, r.Name) }

// isNew reports whether this run opens the stream, or would.
func (r *streamReport) isNew() bool {
	return r.Outcome == imported || r.Outcome == wouldImport || r.Outcome == empty
}

func (r *streamReport) hasGap() bool { return r.ContinuesAt != nil && *r.ContinuesAt > r.Next }

func reportOf(outcome string, c *archive.Contents) *streamReport {
	return &streamReport{
		VHost: c.VHost, Name: c.Name, Outcome: outcome, Messages: c.Messages(), Extent: c.Extent,
		StoredOffsets: len(c.Offsets), Sequences: len(c.Sequences), checksum: c.Checksum, version: c.Version(), MayLack: c.MayLack,
	}
}

// amount describes how much a command has copied, or would copy.
func (s *session) amount(messages, bytes uint64, elapsed time.Duration) string {
	text := output.Plural(messages, "message")
	if bytes > 0 {
		text += ", " + output.Size(bytes)
	}
	if !s.dryRun {
		text += ", in " + elapsed.Round(time.Millisecond).String()
	}
	return text
}

func (r *streamReport) print(s *session, elapsed time.Duration) error {
	if err := r.printResult(s, elapsed); err != nil || r.MayLack == "" {
		return err
	}
	p := terminal.Fail(terminal.Degraded, "the export may be incomplete; the note says how")
	if r.Outcome == exported || r.Outcome == wouldExport {
		return p.Suggest("millrace status")
	}
	return p
}

func (r *streamReport) printResult(s *session, elapsed time.Duration) error {
	return output.PrintOne(s.Terminal.Out, s.format, r, func(w io.Writer) error {
		text := fmt.Sprintf("%s %s\nwith     %s, %s\n", r.Outcome, s.amount(r.Messages, r.Bytes, elapsed),
			output.Plural(r.StoredOffsets, "stored offset"), output.Plural(r.Sequences, "publisher sequence"))
		if r.Resumed > 0 {
			text += "resumed  after " + output.Plural(r.Resumed, "message") + "\n"
		}
		if r.Digest != "" {
			text += "digest   " + r.Digest + "\n"
		}
		_, err := io.WriteString(w, text)
		return err
	})
}

// clusterReport is the result of a backup or a restore.
type clusterReport struct {
	Backup      string              `json:"backup"` // its path
	Time        time.Time           `json:"time"`
	DryRun      bool                `json:"dry_run"`
	Streams     []*streamReport     `json:"streams"`
	Definitions []definitions.Entry `json:"definitions,omitempty"`         // that a restore creates
	Skipped     []archive.Skipped   `json:"skipped_streams,omitempty"`     // that the backup lacks
	Refused     []definitions.Entry `json:"refused,omitempty"`             // by the cluster
	Withheld    []definitions.Entry `json:"withheld,omitempty"`            // users and permissions that need --accept rights
	Strangers   []string            `json:"users_not_in_backup,omitempty"` // that the cluster keeps
	Stale       bool                `json:"stale_metadata,omitempty"`      // the metadata had no majority, so the newest streams may be missing
	// Complete is the time up to which a bucket is known to have every change.
	Complete time.Time              `json:"complete_until,omitzero"`
	Ahead    []output.ConsumerAhead `json:"consumers_ahead,omitempty"`
	Rewound  []rewoundConsumer      `json:"consumers_rewound,omitempty"`
	Lagging  []laggingStream        `json:"lagging_streams,omitempty"`
	// Overtaken can't be rewound far enough.
	Overtaken []overtakenConsumer `json:"consumers_overtaken,omitempty"`
	// CompactAhead may have records that are newer than what the bucket has of other streams.
	CompactAhead []compactStream `json:"compact_ahead,omitempty"`
	// Tiered counts the streams of which only the bucket has some messages after a take-over.
	Tiered int `json:"tiered_streams,omitempty"`
	// Rehearsal says why this cluster could not carry out the take-over that a dry run has checked.
	Rehearsal string `json:"rehearsal,omitempty"`

	verb string
	// A restore sets one of these.
	fromBucket, fromFolder bool
	// incomplete means that this run has made a backup or a restore that lacks, or may lack, more than it was told to leave out.
	incomplete bool
	// skipsWork means that the programs behind Overtaken or CompactAhead may never write some lost results again.
	skipsWork bool
}

func (r *clusterReport) print(s *session, elapsed time.Duration) error {
	const seeNotes = "; the notes name what is or may be missing"
	switch err := r.printResult(s, elapsed); {
	case err != nil:
		return err
	case len(r.Refused) > 0:
		return terminal.Fail(terminal.Failed, "the cluster refuses %d of the backup's entries, such as %v", len(r.Refused), r.Refused[0]).
			Suggest("remove the cause, and run the same command again; it adds what is missing")
	case len(r.Withheld) > 0 && !r.incomplete:
		return withheldProblem(r.Withheld)
	case r.skipsWork && !r.incomplete:
		return output.SkipsWork()
	case !r.incomplete:
		return nil
	case r.fromBucket:
		return terminal.Fail(terminal.Degraded, "the bucket does not have everything"+seeNotes)
	case r.fromFolder:
		return terminal.Fail(terminal.Degraded, "the backup does not have everything"+seeNotes)
	}
	return terminal.Fail(terminal.Degraded, "the backup is incomplete"+seeNotes).
		Suggest("millrace status", "--skip-stream NAME    leaves a stream out on purpose")
}

func (r *clusterReport) printResult(s *session, elapsed time.Duration) error {
	list := output.Listing{Columns: []output.Column{
		output.Left("STREAM"), output.Left("VHOST"), output.Left("OUTCOME"), output.Right("MESSAGES"), output.Left("DIGEST"),
	}}
	if r.fromBucket {
		list.Columns = slices.Insert(list.Columns, 4, output.Left("INCARNATION"), output.Left("SAVED"))
	}
	var streams, messages, bytes, earlier uint64
	for _, stream := range r.Streams {
		cells := []any{stream.Name, stream.VHost, stream.Outcome, output.CountCell(stream.Messages)}
		if r.fromBucket && stream.Incarnation == 0 {
			cells = append(cells, output.None, output.None)
		} else if r.fromBucket {
			cells = append(cells, stream.Incarnation.String(), output.TimeCell(stream.SavedMillis))
		}
		list.Add(stream, append(cells, stream.Digest)...)
		if stream.Outcome == importedBefore {
			earlier++
		} else if stream.Outcome != skipped {
			streams++
			messages += stream.Messages
			bytes += stream.Bytes
		}
	}
	if s.format == "csv" || s.format == "name" {
		return errors.Join(list.Print(s.Terminal.Out, s.format), r.printOffsets(s.Terminal.Err))
	}
	return output.PrintOne(s.Terminal.Out, s.format, r, func(w io.Writer) error {
		if len(r.Streams) > 0 {
			if err := list.Print(w, s.format); err != nil {
				return err
			}
		}
		fmt.Fprintf(w, "%s %s, %s\n", r.verb, output.Plural(streams, "stream"), s.amount(messages, bytes, elapsed))
		if earlier > 0 {
			fmt.Fprintln(w, output.Plural(earlier, "stream"), "had been restored before")
		}
		if len(r.Definitions) > 0 {
			fmt.Fprintln(w, r.verb, countKinds(r.Definitions))
		}
		if len(r.Skipped) > 0 {
			fmt.Fprintf(w, "the backup lacks %d of the cluster's streams and super streams; the notes name them\n", len(r.Skipped))
		}
		if err := r.printOffsets(w); err != nil {
			return err
		}
		_, err := terminal.Fprintf(w, "%s\n", r.sourceText())
		return err
	})
}

// printOffsets says where restored streams continue, and which consumers may be ahead.
func (r *clusterReport) printOffsets(w io.Writer) error {
	var ends []chunk.Offset
	for _, stream := range r.Streams {
		if stream.isNew() && stream.hasGap() {
			ends = append(ends, *stream.ContinuesAt)
		}
	}
	if len(ends) > 0 {
		fmt.Fprintf(w, "new messages follow an offset gap, at offset %d or above, so that no consumer skips them\n", slices.Min(ends))
	}
	return output.PrintAhead(w, r.Ahead)
}

func (r *clusterReport) sourceText() string {
	if !r.fromBucket {
		return "backup " + r.Backup
	}
	text := "read from " + r.Backup
	if r.Complete.IsZero() {
		return text
	}
	text += ", which is complete up to " + restoring.TimeText(chunk.Timestamp(r.Complete.UnixMilli()))
	if r.incomplete {
		text += " except as the notes say"
	}
	return text
}

func countKinds(entries []definitions.Entry) string {
	counts := map[string]int{}
	for _, e := range entries {
		counts[e.Kind]++
	}
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, output.Plural(counts[kind], kind))
	}
	return strings.Join(parts, ", ")
}
