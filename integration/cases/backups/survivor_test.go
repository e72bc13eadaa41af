//go:build cases

package backups

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
)

// incomplete runs a command that must exit with 8 and print a part.
func (o operator) incomplete(part, line string, args ...string) (r report) {
	o.t.Helper()
	harness.Must(o.t, json.Unmarshal([]byte(o.expect(terminal.Degraded, part, line+" -o json", args...)), &r))
	return r
}

// One node dies, and then a second one. Each backup saves all that the living nodes have.
func TestBackup_readsSurvivingCopies(t *testing.T) {
	t.Parallel()
	c, folder, file := harness.StartCluster(t, 3), t.TempDir(), filepath.Join(t.TempDir(), "file")
	dead := operator{t, c.Nodes[0]}
	for name, size := range map[string]string{"one": "1", "two": "2", "three": "3"} {
		harness.Must(t, dead.connect().Create(t.Context(), name, map[string]string{"initial-cluster-size": size, "queue-leader-locator": "client-local"}))
		dead.fill(name, 5, 100)
		dead.run("tracking set", name, "billing", "3")
	}
	whole, sequence := dead.report("backup", folder).digests(), dead.sequence("two")
	var others []*harness.Node // the first has a copy of "two"
	for _, n := range c.Others(dead.Node) {
		if strings.Contains(dead.run("replica list two"), n.Name) {
			others = append([]*harness.Node{n}, others...)
		} else {
			others = append(others, n)
		}
	}
	dead.Kill()
	o := operator{t, others[1]}
	c.Leader("three")

	const lacks = `"two" in "/" is read from the copy on `
	o.incomplete(lacks+others[0].Name, "stream export two --timeout 2s --dry-run", file)
	same(t, "R3: digest of the export", o.incomplete("from offset 6 on may be missing", "stream export two --timeout 2s", file).Digest, whole["two"])
	o.expect(terminal.Unreachable, "no copy of it can be read", "stream export one --timeout 1s --overwrite", file)
	delete(whole, "one")
	same(t, "R3: digests", o.incomplete(`"one" in "/" is left out`, "backup --timeout 3s", folder).digests(), whole)
	o.run("restore --only three --as whole --dry-run --skip-space-check", folder)

	o.Kill()
	o.Node = others[0]
	same(t, "R3: digests of the last node", o.incomplete("the metadata has no quorum", "backup --timeout 3s", folder).digests(), whole)

	fresh := operator{t, harness.Start(t)}
	fresh.expect(terminal.Unsafe, `has "one" in "/", which the newest could not save`, "restore", folder)
	folder = newestIn(t, folder)
	fresh.incomplete(`"three" in "/" was saved from the copy on `+o.Name, "restore --dry-run", folder)
	same(t, "R3: restored digests", fresh.incomplete("the backup does not have everything", "restore", folder).digests(), whole)
	same(t, "V13: stored offset", fresh.storedOffset("two", "billing"), 3)
	same(t, "V15: sequence", fresh.sequence("two"), sequence)
	same(t, "R3: imported digest", fresh.incomplete("from offset 6 on may be missing", "stream import", file, "imported").Digest, whole["two"])
}

// Nobody can repair a sole replica. Its backup has every chunk that can be read.
func TestBackup_readsADamagedSoleReplica(t *testing.T) {
	t.Parallel()
	const size = 64 << 10
	for name, row := range map[string]struct {
		spoil func(segments []string) error
		lost  int // chunks
		says  string
	}{
		"closed by a truncated end": {func(s []string) error { return os.Truncate(s[len(s)-1], size+size/2) }, 1, "from offset 9 on may be missing"},
		"a rotten chunk":            {func(s []string) error { return overwrite(s[0], size+size/2) }, 1, "1 offset from 1 to 1 could not be read"},
		"a missing file":            {func(s []string) error { return os.Remove(s[0]) }, 3, "4 offsets from 0 to 3 could not be read"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, folder := operator{t, harness.Start(t)}, t.TempDir()
			harness.Must(t, o.connect().Create(t.Context(), "orders", map[string]string{"stream-max-segment-size-bytes": "180000"}))
			o.fill("orders", 8, size)
			before := o.consume("orders", o.sequence("orders"), nil)
			o.Stop()
			harness.Must(t, row.spoil(o.Segments()))
			o.Restart()
			o.run("stream create healthy")
			saved := o.incomplete(row.says, "backup", folder)
			same(t, "streams", len(saved.Streams), 2)
			same(t, "R3: digests", o.incomplete(row.says, "restore --only-vhost / --into-vhost new --accept rights", folder).digests(), saved.digests())
			o.run("restore --only healthy --as whole", folder)
			copied := o.incomplete(row.says, "restore --only orders --as copy", folder).Streams[0]
			after := o.consume("copy", copied.Next, nil)
			same(t, "R3: chunks", len(after), len(before)-row.lost)
			for _, c := range after {
				same(t, "V2: the stream had the chunk", slices.Contains(before, c), true)
			}
			same(t, "V15: a sequence is ahead of the messages", o.sequence("copy") > copied.Next, false)
		})
	}
}

func overwrite(file string, at int64) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte("damage"), at)
	return errors.Join(err, f.Close())
}
