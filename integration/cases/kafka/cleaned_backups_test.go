//go:build cases

package kafka

import (
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/integration/tables"
)

// A restored topic has each key's last value, gets a leader after a restart, and is cleaned in turn.
func TestCleaned_backupAndRestore(t *testing.T) {
	t.Parallel()
	for _, compression := range []string{asTheyCame, unpacked} {
		t.Run(compression, func(t *testing.T) {
			a, table := startCopiedTable(t, compression, "delete.retention.ms=0")
			table.awaitPurge(a)
			table.write(a, 3)
			folder := t.TempDir()
			a.Run("backup", folder)
			a.ExpectRefusal(harness.LastRelease, "only release 0.11 or later", "backup", t.TempDir())

			b := cleaningSite(t)
			b.Run("restore", folder)
			table.want(b, "after the restore")
			b.Kill()
			b.Restart()
			table.write(b, 20)
			table.awaitRound(b)
			table.want(b, "after a round across the offset gap")
			b.Run("restore", folder)

			file := filepath.Join(t.TempDir(), "export")
			b.Run("stream export table-0", file)
			b.Run("stream import", file, "copy")
			harness.Must(t, table.written.Check(table.read(b, "copy"), 0, table.end()))
			same(t, "the copy keeps all records", describe(t, b.Node, "copy").KeepsAllRecords, false)
		})
	}
}

func TestCleaned_release010TakesNoThinnedChunk(t *testing.T) {
	a, _ := startCopiedTable(t)
	folder := t.TempDir()
	a.Run("backup", folder)
	old := rig.Site{T: t, Node: harness.LastRelease.Start(t, harness.WithKafka)}
	old.Expect(terminal.Unsafe, "upgrade all nodes to 0.11", "restore", folder)
	a.Run("user add mover --tags administrator")
	// The command may end before the feed's first fetch, so its exit code says nothing.
	old.StartCommand(t, nil, "MILLRACE_FROM_PASSWORD="+rig.SourcePassword, "mirror", "create", "dr", "--all", sourceFlag(a)).Finish()
	rig.Eventually(t, "the mirror names the cause", func() bool {
		return strings.Contains(old.Node.Run(t, "mirror", "status").Text(), "only release 0.11 or later")
	})
	same(t, "the mirror's messages", describe(t, old.Node, "table-0").Messages, 0)
}

// Records that come after the cutoff replace most of those before it.
func TestCleaned_noRoundPassesTheCutoff(t *testing.T) {
	t.Parallel()
	for name, pauses := range map[string]bool{"the cleaner is paused": true, "the pause is lost": false} {
		t.Run(name, func(t *testing.T) {
			a, table := startCopiedTable(t)
			cut := table.end()
			copying := make(chan struct{})
			written := make(chan struct{})
			begin := sync.OnceFunc(func() { close(copying) })
			addr := proxyTo(a, 0, func(call string) bool {
				if call == "chunks" {
					begin()
					<-written
				}
				return pauses || call != "pause"
			})
			folder := t.TempDir()
			command := a.StartCommand(t, nil, "backup", folder, "--addr", addr)
			func() {
				defer close(written)
				<-copying
				table.write(a, 40)
				if pauses {
					rig.Eventually(t, "a round waits", func() bool { return strings.Contains(a.Run("stream describe table-0"), "has paused the cleaner") })
				} else {
					table.awaitRound(a)
				}
			}()
			outcome := command.Finish()
			outcome.Want(0)
			same(t, "the backup has begun again", strings.Contains(outcome.Err, "was compacted during the backup"), !pauses)
			table.awaitRound(a)

			b := cleaningSite(t)
			b.Run("restore", folder)
			table.wantUpTo(b, cut, "after the restore")
			same(t, "the backup ends at its first cutoff", table.end() == cut, pauses)
		})
	}
}

// The first value of a key is gone, and its second one is newer than --until.
func TestCleaned_untilBeforeTheHorizon(t *testing.T) {
	a, table := startCopiedTable(t)
	c := dial(t, a.Node)
	table.send(c, tables.Message{Key: []byte("quiet"), Value: []byte("first")}, tables.Message{Key: []byte("other"), Value: []byte("stays")})
	time.Sleep(5 * time.Millisecond)
	until := "--until=@" + time.Now().UTC().Format(time.RFC3339Nano)
	time.Sleep(5 * time.Millisecond)
	table.send(c, tables.Message{Key: []byte("quiet"), Value: []byte("second")})
	table.awaitRound(a)
	folder := t.TempDir()
	a.Run("backup", folder)

	b := cleaningSite(t)
	refusal := b.Node.Run(t, "restore", folder, until)
	refusal.Want(terminal.Unsafe, "--accept compact")
	b.Expect(terminal.Unsafe, "leave out --no-gap", "restore --accept compact --no-gap", folder, until)
	same(t, "the topics after the refusals", dial(t, b.Node).topics(), "")
	b.Run("restore --until", regexp.MustCompile(`--until (@\S+)`).FindStringSubmatch(refusal.Err)[1], folder)
	table.want(b, "at the earliest time that works")

	// The operator gives the key up. Such a topic is read, backed up and restored like any other.
	lacking := cleaningSite(t)
	lacking.Expect(0, "may lack keys", "restore --accept compact", folder, until)
	got := tables.Of(table.read(lacking, "table"))
	same(t, "the keys that are left", string(got["quiet"].Value)+"/"+string(got["other"].Value), "/stays")
	folder = t.TempDir()
	lacking.Run("backup", folder)
	b.Run("restore --only table-0 --as again", folder)
}
