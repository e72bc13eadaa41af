//go:build cases

package bucket

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/segfile"
)

// flipMessage damages the message with an offset in the node's files.
func (s *saver) flipMessage(stream string, offset int) {
	s.T.Helper()
	files, err := filepath.Glob(filepath.Join(s.Node.DataDir, "streams", segfile.Hash(stream)+"-*", "*.seg"))
	harness.Must(s.T, err)
	for _, file := range files {
		data, err := os.ReadFile(file)
		harness.Must(s.T, err)
		if at := strings.Index(string(data), string(rig.NumberedMessage(offset))); at >= 0 {
			harness.Must(s.T, harness.Flip(file, 8*int64(at+5)))
			return
		}
	}
	s.T.Fatalf("no file has offset %d", offset)
}

// A bit flips in a stream's only replica. Consumers and backups get the bucket's copy, and uploads go on. The newest
// messages are too few for a part, so only a restore point has them.
func TestDamage_soleReplicaIsReadFromTheBucket(t *testing.T) {
	t.Parallel()
	const parted = 5 * rig.UnitMessages
	for name, row := range map[string]struct {
		offset int
		flags  []string
	}{
		"the first message":        {0, nil},
		"directly after the parts": {parted, nil},
		"the open segment":         {parted + rig.UnitMessages + 3, nil},
		"with tiered messages":     {parted, smallDisk},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSaver(t, folderStore(t), row.flags...)
			orders := s.create("orders")
			s.fill("orders", 1)
			s.Units("orders", 1)
			for range 3 {
				s.Publish("orders", 3)
			}
			s.awaitSaved("orders")
			if row.flags != nil {
				s.awaitSomeHistory("orders")
			}
			s.Restart(func() {
				s.Node.Stop()
				s.flipMessage("orders", row.offset)
			})
			readAll := func() error { return readWhole(s.Context(), rig.Dial(t, s.Node), "orders", 0, s.Next["orders"]) }
			rig.Retry(t, rig.UsableWithin, func() error {
				err := readAll()
				if errors.Is(err, errWrongMessage) { // a later success must not hide it
					t.Fatal(err)
				}
				return err
			})
			rig.Retry(t, rig.UsableWithin, func() error {
				status := s.Node.Run(t, "status")
				if out := status.Out + status.Err; !strings.Contains(out, "consumers get these messages from the bucket") || strings.Contains(out, "stream trim") {
					return fmt.Errorf("the status is:\n%s", out)
				}
				return nil
			})
			s.Publish("orders", 3)
			s.wantSaved("orders", orders)
			s.Restart(func() { s.Node.Stop() })
			s.fill("orders", 1)
			s.wantSaved("orders", orders)
			harness.Must(t, readAll())
			s.run(0, "bucket verify --read")
			s.run(0, "backup "+t.TempDir())
		})
	}
}
