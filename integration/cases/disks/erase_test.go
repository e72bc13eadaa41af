//go:build cases

package disks

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// filesWith returns the nodes' files that contain a text.
func filesWith(t *testing.T, nodes []*harness.Node, text string) (files []string) {
	t.Helper()
	for _, n := range nodes {
		err := filepath.WalkDir(n.DataDir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				var content []byte
				if content, err = os.ReadFile(path); bytes.Contains(content, []byte(text)) {
					files = append(files, path)
				}
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil // a temporary file of the running node
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return files
}

// When a command that deletes for good returns, no file of a running node has the messages.
func TestErase_commandsWait(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	n := c.Nodes[0]
	stays := newDamagedStream(t, n, "stays")
	for _, row := range []struct{ create, publish, remove string }{
		{"stream create a", "a", "stream delete a --now --yes"},
		{"stream create b", "b", "stream delete b --yes; stream purge b --yes"},
		{"super create c --partitions 1", "c-0", "super delete c --now --yes"},
		{"vhost add shop; stream create d --vhost shop", "d --vhost shop", "vhost delete shop --now --yes"},
		{"stream create e", "e", "KILL; stream delete e --now --yes"},
	} {
		running := c.Nodes
		run := func(lines string) {
			for line := range strings.SplitSeq(lines, "; ") {
				if line == "KILL" { // the command must not wait for a node that has just died
					victim := c.Others(c.MetaLeader())[1]
					victim.Kill()
					running = c.Others(victim)
				} else {
					rig.WantCommand(t, n, line, 0, "")
				}
			}
		}
		run(row.create)
		secret := "the secret of " + row.publish
		if publish := n.StartCommand(t, strings.NewReader(secret+"\n"), strings.Fields("publish "+row.publish)...); publish.Wait(rig.UsableWithin) != 0 {
			t.Fatal(publish.Err())
		}
		stays.publish(1, 100)
		rig.Eventually(t, "each node has the message in a segment and in its shared log", func() bool { return len(filesWith(t, c.Nodes, secret)) == 6 })
		run(row.remove)
		if files := filesWith(t, running, secret); len(files) > 0 {
			t.Errorf("%s has left the message in %v", row.remove, files)
		}
	}
	stays.node = c.Leader("stays")
	stays.wantAll()
}
