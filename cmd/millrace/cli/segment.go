package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/vfs"
)

func segmentCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("segment", "inspect a stream's segment files, on a running or stopped node",
		command.Examples(
			"millrace segment list orders", "ask the running node",
			"millrace segment verify orders", "read every byte and check it",
			"millrace segment verify --all --data-dir ./millrace-data", "the files of a stopped node",
			"millrace segment dump ./millrace-data/streams/…/00000000000000000001.0.seg", "the chunks of one file"),
		segmentList(t), segmentDump(t), segmentVerify(t), repairCommand(t, "segment"))
}

// source is where a segment command finds files: the API of a running node, or
// the folders of a stopped one.
type source struct {
	replicaCall
	dataDir     string
	incarnation string
	warnings    io.Writer
}

func (s *source) addFlags(cmd *cobra.Command, t *terminal.Terminal, byDefault string) {
	s.replicaCall.addFlags(cmd, t, byDefault)
	s.warnings = t.Err
	cmd.Flags().StringVar(&s.dataDir, "data-dir", "", "read the files of a stopped node in this folder instead of asking a running one")
	cmd.Flags().StringVar(&s.incarnation, "incarnation", "", "16 hex digits; for files that were moved out of their stream's folder")
}

// folders returns the folders of the named stream, or of all streams if name is empty.
func (s *source) folders(name string) ([]admin.StreamFolder, error) {
	if missing, err := offline.Unreplayed(vfs.OS{}, s.dataDir); err == nil && len(missing) > 0 {
		fmt.Fprintf(s.warnings, "After a power loss, the newest chunks of %s are only in the node's write-ahead log. They look missing or damaged until the node has started again.\n",
			output.Plural(len(missing), "stream"))
	}
	if name == "" {
		return admin.StreamFolders(s.dataDir)
	}
	found, err := admin.FindFolder(s.dataDir, hosting.LogName(s.vhost, name))
	if err == nil && len(found) == 0 {
		return nil, terminal.Fail(terminal.NotFound, "%s has no files of stream %q in virtual host %q", s.dataDir, name, s.vhost).
			Suggest(shell.Millrace("segment verify").With("--all", "--data-dir", s.dataDir).String())
	}
	return found, err
}

// parent opens the stream folder that contains file.
func (s *source) parent(file string) (admin.StreamFolder, error) {
	inc, err := s.parseIncarnation()
	if err != nil {
		return admin.StreamFolder{}, err
	}
	folder, err := admin.OpenFolder(filepath.Dir(file), inc)
	if err != nil {
		return folder, terminal.Usage("%w", err).Suggest("--incarnation 0123456789abcdef   the second half of the stream folder's name")
	}
	return folder, nil
}

func (s *source) parseIncarnation() (chunk.Incarnation, error) {
	if s.incarnation == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(s.incarnation, 16, 64)
	if err != nil {
		return 0, terminal.Usage("--incarnation %s is not a hexadecimal number", s.incarnation)
	}
	return chunk.Incarnation(n), nil
}

func segmentList(t *terminal.Terminal) *cobra.Command {
	var s source
	cmd := &cobra.Command{
		Use: "list STREAM", Short: "list the files of a stream", Args: command.Arguments(1, 1),
		Example: command.Examples("millrace segment list orders", "", "millrace segment list orders --data-dir ./millrace-data", "of a stopped node"),
	}
	s.addFlags(cmd, t, "the leader's")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		list, err := s.segments(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return s.print(segmentListing(list))
	}
	return cmd
}

// segmentListing lists segments with their bytes by kind. DROPPABLE is what compaction could free,
// and DROPPED is what it has freed since the log was opened.
func segmentListing(list []admin.Segment) *output.Listing {
	out := output.NewListing(output.Left("SEGMENT"), output.Right("FIRST").Named("first_offset"), output.Right("NEXT").Named("next_offset"), output.Right("MESSAGES"),
		sizeColumn, output.Right("TRAILERS").Named("trailer_bytes"), output.Right("DELTAS").Named("delta_bytes"),
		output.Right("SNAPSHOTS").Named("snapshot_bytes"), output.Right("FILTERS").Named("filter_bytes"), output.Right("INDEX").Named("index_bytes"),
		output.Right("DISK").Named("disk_bytes"), output.Right("DROPPABLE").Named("droppable_bytes"), output.Right("DROPPED").Named("dropped_bytes"),
		output.Left("STATE"), output.Wide(output.Right("CHUNKS")), output.Wide(output.Right("OFFSETS").Named("tracking_bytes")),
		output.Wide(output.Right("SEQUENCES").Named("sequence_bytes")), output.Wide(output.Left("UNIT")), output.Wide(output.Left("OLDEST")), output.Wide(output.Left("NEWEST")))
	for _, g := range list {
		unit := "-"
		if g.UnitStart {
			unit = "starts"
		}
		b := g.Bytes
		out.Add(g, g.File, output.CountCell(g.FirstOffset), output.CountCell(g.NextOffset), output.CountCell(g.Records), output.SizeCell(b.User),
			output.SizeCell(b.Trailer), output.SizeCell(b.Delta), output.SizeCell(b.Snapshot), output.SizeCell(b.Filter), output.SizeCell(b.Index), output.SizeCell(b.Disk),
			output.SizeCell(g.Droppable), output.SizeCell(g.Dropped), g.State, output.CountCell(g.Chunks), output.SizeCell(g.TrackingBytes),
			output.SizeCell(g.SequenceBytes), unit, output.TimeCell(g.FirstTimestamp), output.TimeCell(g.LastTimestamp))
	}
	return out
}

func (s *source) segments(ctx context.Context, stream string) ([]admin.Segment, error) {
	var list []admin.Segment
	if s.dataDir == "" {
		err := s.Call(ctx, "GET", s.withNode(remote.StreamPath(s.vhost, stream)+"/segments"), nil, &list)
		return list, err
	}
	folders, err := s.folders(stream)
	if err != nil {
		return nil, err
	}
	for _, f := range folders {
		of, err := f.Segments()
		if err != nil {
			return nil, err
		}
		list = append(list, of...)
	}
	return list, nil
}

func segmentDump(t *terminal.Terminal) *cobra.Command {
	var s source
	cmd := &cobra.Command{
		Use: "dump FILE | STREAM SEGMENT", Short: "list the chunks of one file", Args: command.Arguments(1, 2),
		Example: command.Examples(
			"millrace segment dump orders 00000000000000000001.0.seg", "ask the running node",
			"millrace segment dump 00000000000000000001.0.seg --incarnation 0123456789abcdef", "a file outside its stream's folder"),
	}
	s.addFlags(cmd, t, "the leader's")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		list, err := s.chunks(cmd.Context(), args)
		if err != nil {
			return err
		}
		out := output.NewListing(output.Right("POSITION"), output.Right("LSN"), output.Right("EPOCH"), output.Left("TYPE"), output.Right("FIRST").Named("first_offset"),
			output.Right("ENTRIES"), output.Right("RECORDS"), output.Right("DATA").Named("data_bytes"), output.Right("TRAILER").Named("trailer_bytes"),
			output.Right("FILTER").Named("filter_bytes"), output.Left("TIME"), output.Left("FLAGS"))
		for _, c := range list {
			out.Add(c, strconv.FormatInt(c.Position, 10), output.CountCell(c.LSN), output.CountCell(c.Epoch), c.Type, output.CountCell(c.FirstOffset),
				strconv.Itoa(c.Entries), strconv.FormatUint(uint64(c.Records), 10), strconv.Itoa(c.DataBytes),
				strconv.Itoa(c.TrailerBytes), strconv.Itoa(c.FilterBytes), output.TimeCell(c.Timestamp), c.Flags)
		}
		return out.Print(t.Out, s.format)
	}
	return cmd
}

func (s *source) chunks(ctx context.Context, args []string) ([]admin.Chunk, error) {
	if len(args) == 1 {
		if _, err := os.Stat(args[0]); errors.Is(err, os.ErrNotExist) {
			return nil, terminal.Fail(terminal.NotFound, "there is no file %q: %w", args[0], err).
				Suggest(shell.Millrace("segment dump", args[0], "SEGMENT").Explained("if that is a stream"), shell.Millrace("segment list", args[0]).String())
		} else if err != nil {
			return nil, err
		}
		folder, err := s.parent(args[0])
		if err != nil {
			return nil, err
		}
		return folder.Chunks(filepath.Base(args[0]))
	}
	stream := args[0]
	file := args[1]
	if !strings.HasSuffix(file, ".seg") {
		file += ".seg"
	}
	if s.dataDir == "" {
		var list []admin.Chunk
		err := s.Call(ctx, "GET", s.withNode(remote.StreamPath(s.vhost, stream)+"/segments/"+url.PathEscape(file)+"/chunks"), nil, &list)
		return list, err
	}
	folders, err := s.folders(stream)
	if err != nil {
		return nil, err
	}
	for _, f := range folders {
		if _, err := os.Stat(filepath.Join(f.Path(), file)); err == nil {
			return f.Chunks(file)
		}
	}
	return nil, terminal.Fail(terminal.NotFound, "stream %q has no segment %s in %s", stream, file, s.dataDir)
}

func segmentVerify(t *terminal.Terminal) *cobra.Command {
	var s source
	var all bool
	cmd := &cobra.Command{
		Use: "verify STREAM | FILE | --all", Short: "check every byte of a stream's files for corruption", Args: command.Arguments(0, 1),
		Long: `Reads every byte of a stream's files and changes nothing. It checks both CRCs of each
chunk, the order of offsets, digests and epochs, and the footers. Exits with 8 if anything
is wrong, or if a node does not answer.`,
		Example: command.Examples(
			"millrace segment verify orders", "all replicas of a stream",
			"millrace segment verify orders --node n2", "one replica",
			"millrace segment verify --all", "all streams",
			"millrace segment verify --all --data-dir ./millrace-data", "a stopped node's files"),
	}
	s.addFlags(cmd, t, "all of them")
	s.DefaultTimeout(cmd, remote.LogTimeout)
	cmd.Flags().BoolVar(&all, "all", false, "every stream")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if all == (len(args) == 1) {
			return terminal.Usage("name a stream or a file, or say --all").Suggest(cmd.UseLine())
		}
		list, err := s.verify(cmd.Context(), args)
		if err != nil {
			return err
		}
		return printVerifyResults(t, s.format, list)
	}
	return cmd
}

// streamVerifyResult adds the stream to a result, because file names repeat across streams.
type streamVerifyResult struct {
	VHost  string `json:"vhost,omitempty"`
	Stream string `json:"stream"` // with --data-dir, the folder's name instead
	admin.VerifyResult
}

func streamResults(vhost, stream string, list []admin.VerifyResult) []streamVerifyResult {
	var of []streamVerifyResult
	for _, v := range list {
		of = append(of, streamVerifyResult{vhost, stream, v})
	}
	return of
}

func printVerifyResults(t *terminal.Terminal, format string, results []streamVerifyResult) error {
	out := output.NewListing(output.Left("SEGMENT"), output.Right("CHUNKS"), output.Right("RECORDS"), output.Right("BYTES"), output.Left("FOUND"), output.Left("NODE"),
		output.Left("STREAM"), output.Wide(output.Left("VHOST")))
	bad := 0
	files := 0
	damaged := 0
	size := uint64(0)
	streams := map[[2]string]bool{}
	var silent []string
	for _, v := range results {
		found := "good"
		if v.Unknown {
			silent = append(silent, v.Stream+" on "+v.Node)
		} else {
			bad += len(v.Problems)
			damaged += min(len(v.Problems), 1)
			files++
			size += uint64(v.Bytes)
			streams[[2]string{v.VHost, v.Stream}] = true
		}
		if len(v.Problems) > 0 {
			found = v.Problems[0]
			if more := len(v.Problems) - 1; more > 0 {
				found += " (and " + strconv.Itoa(more) + " more)"
			}
		}
		out.Add(v, cmp.Or(v.File, "-"), output.CountCell(v.Chunks), output.CountCell(v.Records), output.SizeCell(uint64(v.Bytes)), found, cmp.Or(v.Node, "-"), v.Stream, cmp.Or(v.VHost, "-"))
	}
	if err := out.Print(t.Out, format); err != nil {
		return err
	}
	if format == "table" || format == "wide" {
		fmt.Fprintf(t.Err, "read %s of %s, %s: %d intact\n", output.Plural(files, "file"), output.Plural(len(streams), "stream"), output.Size(size), files-damaged)
	}
	var wrong []string
	if bad > 0 {
		wrong = append(wrong, fmt.Sprintf("damaged: %s in %s", output.Plural(bad, "place"), output.Plural(damaged, "file")))
	}
	if len(silent) > 0 {
		wrong = append(wrong, fmt.Sprintf("not verified, since the node does not answer: %s%s", output.Plural(len(silent), "replica"), nameList(silent)))
	}
	if len(wrong) > 0 {
		return terminal.Fail(terminal.Degraded, "%s", terminal.Paragraph(strings.Join(wrong, "\n"))).
			Suggest("millrace replica list STREAM    see which replicas are up", "millrace segment repair --help    replace damaged files from another replica")
	}
	return nil
}

func (s *source) verify(ctx context.Context, args []string) ([]streamVerifyResult, error) {
	if len(args) == 1 && strings.HasSuffix(args[0], ".seg") {
		folder, err := s.parent(args[0])
		if err != nil {
			return nil, err
		}
		v, err := folder.VerifyFile(filepath.Base(args[0]))
		return streamResults("", filepath.Base(folder.Path()), []admin.VerifyResult{v}), err
	}
	name := ""
	if len(args) == 1 {
		name = args[0]
	}
	if s.dataDir == "" {
		return s.verifyRemote(ctx, name)
	}
	folders, err := s.folders(name)
	if err != nil {
		return nil, err
	}
	var list []streamVerifyResult
	for _, f := range folders {
		of, err := f.Verify(ctx)
		if err != nil {
			return nil, err
		}
		list = append(list, streamResults("", filepath.Base(f.Path()), of)...)
	}
	return list, nil
}

// verifyRemote asks the node to verify one stream, or all streams if name is empty.
func (s *source) verifyRemote(ctx context.Context, name string) ([]streamVerifyResult, error) {
	streams := []admin.Stream{{VHost: s.vhost, Name: name}}
	if name == "" {
		if err := s.Call(ctx, "GET", "/api/v1/streams", nil, &streams); err != nil {
			return nil, err
		}
	}
	var list []streamVerifyResult
	for _, stream := range streams {
		var of []admin.VerifyResult
		if err := s.Call(ctx, "POST", s.withNode(remote.StreamPath(stream.VHost, stream.Name)+"/verify"), nil, &of); err != nil {
			return nil, err
		}
		list = append(list, streamResults(stream.VHost, stream.Name, of)...)
	}
	return list, nil
}
