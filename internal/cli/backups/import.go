package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin/backup"
	"github.com/millrace/millrace/admin/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/cli/command"
	"github.com/millrace/millrace/internal/cli/remote"
	"github.com/millrace/millrace/internal/cli/terminal"
	"github.com/millrace/millrace/segstore/chunk"
)

// ImportCommand returns "millrace stream import".
func ImportCommand(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "import FILE NAME", Short: "create a stream from an exported file", Args: command.Arguments(2, 2),
		Long: `Creates a stream with the offsets, timestamps, stored offsets, publisher sequences and settings
of an export. The stream refuses clients until it is complete. An import never changes another
stream of that name. Repeat an interrupted import to continue it.`,
		Example: command.Examples(
			"millrace stream import orders.export orders", "",
			"millrace stream import orders.export orders --dry-run", "checks the file and the name"),
	}
	vhost, until := cmd.Flags().String("vhost", "/", "virtual host"), addUntil(cmd)
	return define(cmd, t, func(ctx context.Context, s *session, args []string) (result, error) {
		job := &importJob{path: args[0], vhost: *vhost, name: args[1], until: until.at}
		existing, err := s.lookUp(ctx, job.vhost, job.name)
		if err != nil {
			return nil, err
		}
		if err := job.check(ctx, s, existing); err != nil || s.dryRun {
			return job.report, err
		}
		return job.report, job.run(ctx, s)
	})
}

// moment is the value of --until.
type moment struct {
	at   chunk.Timestamp
	text string
}

func addUntil(cmd *cobra.Command) *moment {
	m := &moment{at: archive.Forever}
	cmd.Flags().Var(m, "until", "leave out messages stored after this time: @2026-03-01T12:00:00Z, or @ and milliseconds since 1970")
	return m
}

func (m *moment) String() string { return m.text }
func (m *moment) Type() string   { return "@TIME" }

func (m *moment) Set(text string) error {
	if strings.Contains(text, "T") { // a bare number could be meant as an offset
		text = "@" + strings.TrimPrefix(text, "@")
	}
	ms, ok := command.ParseMoment(text)
	if !ok {
		return errors.New("give a time such as @2026-03-01T12:00:00Z")
	}
	m.at, m.text = chunk.Timestamp(ms), text
	return nil
}

// importJob brings one file into one stream.
type importJob struct {
	path, vhost, name string
	until             chunk.Timestamp

	// check sets these.
	begin  backup.Begin
	report *streamReport
}

// check reads the whole file, and compares it with the stream that has the name, if any.
func (j *importJob) check(ctx context.Context, s *session, existing *backup.Stream) error {
	if name, err := catalog.StreamName(j.name); err != nil || name != j.name {
		return terminal.Usage("%q can't be the name of a stream: %w", j.name, cmp.Or(err, errors.New("it has a line break")))
	}
	contents, err := scanFile(ctx, j.path, j.until, nil)
	if err != nil {
		return err
	}
	if j.until != archive.Forever && contents.Next == contents.First {
		s.note("%q in %q gets no messages, because none in its file is as old as --until", j.name, j.vhost)
	}
	contents.VHost, contents.Name = j.vhost, j.name
	j.begin = backup.Begin{Description: contents.Description, Origin: fmt.Sprintf("%s/%08x", contents.Digest, contents.Checksum)}
	j.report = reportOf(wouldImport, contents)
	if existing == nil {
		return nil
	}
	if !existing.Restoring {
		j.report.Outcome = importedBefore
	}
	return j.checkOrigin(existing)
}

func (j *importJob) checkOrigin(existing *backup.Stream) error {
	if existing.Origin == j.begin.Origin {
		return nil
	}
	p := terminal.Fail(terminal.Conflict, "stream %q exists in %q", j.name, j.vhost).Because("an existing stream is never overwritten or extended")
	if existing.Restoring {
		p.Why = "it is being restored from another file, or up to another time"
	}
	return p.Suggest("choose another name, or delete that stream first")
}

// run creates the stream or continues to fill it, verifies it, and opens it to clients.
func (j *importJob) run(ctx context.Context, s *session) error {
	stream := &backup.Stream{}
	if err := s.retry(ctx, "POST", backup.Path+"begin", j.begin, stream); err != nil {
		return err
	}
	if err := j.checkOrigin(stream); err != nil {
		return err
	}
	if !stream.Restoring {
		return j.verifyEarlier(ctx, s, stream)
	}
	contents, err := j.sendMessages(ctx, s, stream)
	if err != nil {
		return err
	}
	if err := j.verifyMessages(ctx, s, stream); err != nil {
		return err
	}
	if err := s.sendTracking(ctx, stream, contents); err != nil {
		return err
	}
	if err := s.verifyTracking(ctx, stream, contents); err != nil {
		return err
	}
	if err := s.retry(ctx, "POST", pathOf("finish", stream), nil, nil); err != nil {
		return err
	}
	j.report.Outcome = imported
	_, err = s.lookUp(ctx, j.vhost, j.name) // the node that we talk to then knows the result too
	return err
}

func (s *session) send(ctx context.Context, stream *backup.Stream, batch *archive.Batch) error {
	body := remote.Binary(batch.Encode())
	s.moved.Add(uint64(len(body)))
	return s.retry(ctx, "POST", pathOf("append", stream), body, nil)
}

// sendMessages sends the chunks that the stream lacks.
func (j *importJob) sendMessages(ctx context.Context, s *session, stream *backup.Stream) (*archive.Contents, error) {
	cut, err := s.cut(ctx, stream)
	if err != nil {
		return nil, err
	}
	j.report.Resumed = uint64(cut.Description.Next - j.begin.First)
	batch, size := &archive.Batch{}, 0
	contents, err := scanFile(ctx, j.path, j.until, func(c *archive.Chunk) error {
		if c.BaseOffset < cut.Description.Next {
			return nil
		}
		if size > 0 && size+c.Size() > backup.BatchBytes {
			if err := s.send(ctx, stream, batch); err != nil {
				return err
			}
			batch, size = &archive.Batch{}, 0
		}
		batch.Chunks, size = append(batch.Chunks, *c), size+c.Size()
		return nil
	})
	if err != nil {
		return nil, err
	}
	if contents.Checksum != j.report.checksum {
		return nil, terminal.Fail(terminal.Failed, "%s changed during the import", j.path).Suggest(startOver)
	}
	return contents, s.send(ctx, stream, batch)
}

const startOver = "delete the stream and start again"

func (j *importJob) verifyMessages(ctx context.Context, s *session, stream *backup.Stream) error {
	held := archive.NewDigester(j.begin.First)
	if err := s.read(ctx, stream, j.begin.First, j.begin.Next, held.Add); err != nil {
		return err
	}
	if held.Extent() != j.begin.Extent {
		return terminal.Fail(terminal.Failed, "the cluster holds %s, but the file has %s", held.Extent().Digest, j.begin.Digest).Suggest(startOver)
	}
	return nil
}

// verifyEarlier checks a stream that an earlier run has finished. The report has no digest
// if the messages can't be read any more.
func (j *importJob) verifyEarlier(ctx context.Context, s *session, stream *backup.Stream) error {
	j.report.Outcome = importedBefore
	err := j.verifyMessages(ctx, s, stream)
	if errors.Is(err, errOvertaken) {
		s.note("retention has deleted messages of %q since it was restored; use another name to get them back", j.name)
	} else if !hasCode(err, terminal.NotAllowed) {
		return err
	}
	j.report.Digest = ""
	return nil
}

// referencesAtOnce keeps a batch of the longest references below 5 MB.
const referencesAtOnce = 16 << 10

func (s *session) sendTracking(ctx context.Context, stream *backup.Stream, contents *archive.Contents) error {
	for part := range slices.Chunk(contents.Sequences, referencesAtOnce) {
		if err := s.send(ctx, stream, &archive.Batch{Sequences: part}); err != nil {
			return err
		}
	}
	for part := range slices.Chunk(contents.Offsets, referencesAtOnce) {
		if err := s.send(ctx, stream, &archive.Batch{Offsets: part}); err != nil {
			return err
		}
	}
	return nil
}

// verifyTracking finds references that the cluster has evicted because its limits are lower.
func (s *session) verifyTracking(ctx context.Context, stream *backup.Stream, want *archive.Contents) error {
	held, err := s.cut(ctx, stream)
	if err != nil {
		return err
	}
	// A cluster may drop the offsets of deleted messages at once; see tracking.grace.
	offsets, sequences := map[archive.Offset]bool{}, len(want.Sequences)-len(held.Sequences)
	for _, o := range want.Offsets {
		if o.Offset >= want.First {
			offsets[o] = true
		}
	}
	for _, o := range held.Offsets {
		delete(offsets, o)
	}
	if len(offsets) > 0 || sequences > 0 {
		return terminal.Fail(terminal.Unsafe, "the cluster has no room for %d of the stored offsets and %d of the publisher sequences", len(offsets), sequences).
			Suggest("raise the settings tracking.stored_offsets and tracking.publishers, and run the same command again")
	}
	return nil
}
