//go:build cases

package disks

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// beginningOf returns the producer and the number, with which a message begins.
func beginningOf(message uint64) []byte { return harness.AppendMessage(nil, 1, message, 0)[:12] }

// A single node loses the power, and a part of its shared log. Either command reopens all streams,
// with each message that a file still has before the damage.
func TestSharedLog_thereIsAWayOn(t *testing.T) {
	t.Parallel()
	// Each harm starts the node, and lowers the number of messages that each stream must have.
	harms := map[string]func(*testing.T, *harness.Node, []*damagedStream){
		"one wrong bit": func(t *testing.T, n *harness.Node, streams []*damagedStream) {
			log := filepath.Join(n.DataDir, "journal/WAL.0")
			at := bytes.Index(rig.ReadFile(t, log), beginningOf(115))
			harness.Must(streams[0].t, harness.Flip(log, 8*int64(at)))
			streams[0].sent = 110
			n.Restart()
			for _, r := range streams[1:] {
				r.wantAll() // these need no command
			}
		},
		"an unreadable file": func(t *testing.T, n *harness.Node, streams []*damagedStream) {
			log := filepath.Join(n.DataDir, "journal/WAL.0")
			harness.Must(streams[0].t, os.Remove(log))
			harness.Must(streams[0].t, os.Mkdir(log, 0o700))
			named := remedyOf(t, n, `open (\S+): .*move that file away, which loses the newest messages`)[0]
			move(t, named, t.TempDir())
			for _, r := range streams {
				r.sent = 100
			}
			n.Restart()
		},
	}
	ways := map[string]func(*testing.T, *harness.Node, *rig.Remedy){
		"stream recover": func(_ *testing.T, _ *harness.Node, problem *rig.Remedy) {
			problem.Run("stream recover --all --yes", "on may be lost")
		},
		"cluster recover": func(t *testing.T, n *harness.Node, _ *rig.Remedy) {
			n.Stop()
			harness.Run(t, "cluster", "recover", "--i-understand-data-loss", "--data-dir", n.DataDir)
			n.Restart()
		},
	}
	for harmName, harm := range harms {
		for wayName, way := range ways {
			t.Run(harmName+", "+wayName, func(t *testing.T) {
				t.Parallel()
				n := harness.Start(t)
				streams := losePower(t, n, true, 3, "a", "b", "c")
				harm(t, n, streams)
				problem := rig.AwaitProblem(t, n, "stream_no_majority")
				way(t, n, problem)
				problem.Ends()
				for _, r := range streams {
					r.afterGap = rig.GetJSON[admin.Stream](t, n, "/api/v1/streams/%2F/"+r.stream).ContinuesAt
				}
				if streams[0].afterGap == 0 {
					t.Error("V6: the stream that has lost messages has no offset gap at its end")
				}
				wantHealthy(t, n, streams...)
				backup := filepath.Join(t.TempDir(), "backup")
				rig.WantCommand(t, n, "backup "+backup, 0, "")
				restored := harness.Start(t)
				rig.WantCommand(t, restored, "restore "+backup, 0, "")
				for _, r := range streams {
					r.node = restored
					r.wantAll()
				}
			})
		}
	}
}

// The folder of a stream's only replica is lost for good. The stream goes on empty.
func TestSharedLog_folderThatNeverReturns(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	r := losePower(t, n, false, 1, "orders")[0]
	harness.Must(t, os.RemoveAll(r.dir()))
	n.Restart()
	missing := rig.AwaitProblem(t, n, "folder_missing")
	waiting := func() []string { return filesWith(t, []*harness.Node{n}, string(beginningOf(105))) }
	if len(waiting()) == 0 {
		t.Error("no file has the newest messages")
	}
	missing.Run("stream recover orders --yes", "all messages are lost")
	missing.Ends()
	r.sent = 0
	wantHealthy(t, n, r)
	if files := waiting(); len(files) > 0 {
		t.Errorf("old records are left in %s", strings.Join(files, ", "))
	}
}
