//go:build cases

package backups

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// recorded is a folder that RabbitMQ 4.2 wrote, with what its clients saw. To record it again, run
//
//	RABBITMQ=$PWD/build/rabbitmq go -C integration/goclient test -run TestRabbitMQ_foldersAreImported -record-folders
type recorded struct {
	name, folder, portrait string
	offsets                []uint64            // of the messages
	references             map[string][]string // by kind
}

func readRecorded(t *testing.T, name string) *recorded {
	r := &recorded{name: name, folder: filepath.Join("testdata", "rabbitmq", name), references: map[string][]string{}}
	text, err := os.ReadFile(r.folder + ".txt")
	harness.Must(t, err)
	r.portrait = string(text)
	for line := range strings.Lines(r.portrait) {
		var offset uint64
		if _, err := fmt.Sscan(line, &offset); err == nil {
			r.offsets = append(r.offsets, offset)
		} else {
			words := strings.Fields(line)
			r.references[words[0]] = append(r.references[words[0]], words[1])
		}
	}
	return r
}

func (r *recorded) end() uint64 { return r.offsets[len(r.offsets)-1] + 1 }

// after counts the messages after an offset.
func (r *recorded) after(offset uint64) uint64 {
	i, _ := slices.BinarySearch(r.offsets, offset+1)
	return uint64(len(r.offsets) - i)
}

// gap returns an offset without a message, and that of the next message.
func (r *recorded) gap(t *testing.T) (offset, next uint64) {
	for i := len(r.offsets) / 2; i < len(r.offsets); i++ {
		if r.offsets[i] > r.offsets[i-1]+1 {
			return r.offsets[i] - 1, r.offsets[i]
		}
	}
	t.Fatal("the folder has no hole")
	return 0, 0
}

// wantRecorded checks what clients and operators see of a stream.
func (o operator) wantRecorded(r *recorded) {
	t, conn := o.t, o.connect()
	t.Helper()
	same(t, "R3: "+r.name, rig.Portrait(t, conn, r.name, r.end(), r.references["publisher"], r.references["consumer"]), r.portrait)
	inGap, next := r.gap(t)
	var first []uint64
	harness.Must(t, rig.ReadRecords(t.Context(), conn, r.name, wire.FromOffset(inGap), 0, func(record client.Record) error {
		first = append(first, uint64(record.Offset))
		return nil
	}))
	same(t, "V10: the first offset after a subscription in a hole", first[0], next)
	same(t, "R3: messages", o.describe(r.name).Messages, len(r.offsets))
}

func TestImport_foldersOfRabbitMQ(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	o, other := operator{t, c.Nodes[0]}, operator{t, harness.Start(t)}
	whole, retained := readRecorded(t, "whole"), readRecorded(t, "retained")
	digests := map[string]string{}
	for _, r := range []*recorded{whole, retained} {
		o.expect(0, fmt.Sprint("would import ", len(r.offsets), " messages"), "stream import --dry-run", r.folder, r.name)
		o.killAt("append", 2, "stream import --max-age 100Y", r.folder, r.name)
		imported := o.report("stream import --max-age 100Y", r.folder, r.name)
		same(t, "resumed messages", imported.Resumed, len(r.offsets))
		digests[r.name] = imported.Digest
		o.wantRecorded(r)
		o.run("segment verify", r.name)
	}
	o.expect(0, "already imported", "stream import --max-age 100Y", whole.folder, whole.name)
	o.expect(4, "exists", "stream import", whole.folder, whole.name)
	same(t, "max-age", o.describe(whole.name).Arguments["max-age"], "100Y")

	leader := c.Leader(whole.name)
	var slow admin.TrackingEntry
	harness.Must(t, o.Call("GET", "/api/v1/streams/%2F/whole/tracking/slow", nil, &slow))
	same(t, "lag", *slow.Lag, whole.after(0))
	rig.Eventually(t, "the metrics have the exact lag", func() bool {
		metrics, _ := leader.Get("/metrics/streams")
		return slices.ContainsFunc(strings.Split(string(metrics), "\n"), func(line string) bool {
			return strings.HasPrefix(line, "millrace_consumer_lag_messages") && strings.Contains(line, `"slow"`) &&
				strings.Contains(line, `"whole"`) && strings.HasSuffix(line, fmt.Sprint(" ", whole.after(0)))
		})
	})

	paused := make(chan uint64, 1)
	conn := operator{t, leader}.connect()
	_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
		Stream: whole.name, Offset: wire.FromOffset(0), Credit: 1, ManualCredit: true,
		Deliver: func(d *client.Delivery) { paused <- uint64(d.Header.Next()) - 1 },
	})
	harness.Must(t, err)
	o.expect(0, fmt.Sprint(`"lag_messages": `, whole.after(<-paused)), "consumer list -o json")

	leader.Kill()
	o.Node = c.Others(leader)[0]
	folder := t.TempDir()
	same(t, "R3: digests of the backup", o.report("backup", folder).digests(), digests)
	same(t, "R3: digests of the restore", other.report("restore --no-gap", folder).digests(), digests)
	for _, r := range []*recorded{whole, retained} {
		o.wantRecorded(r)
		other.wantRecorded(r)
	}

	p, err := other.connect().DeclarePublisher(t.Context(), client.PublisherConfig{Stream: whole.name, Reference: "plain"})
	harness.Must(t, err)
	last := p.Last()
	harness.Must(t, p.Send(last, []byte("resent")))
	harness.Must(t, p.Send(last+1, []byte("new")))
	harness.Must(t, p.Drain(t.Context()))
	after := other.describe(whole.name)
	same(t, "V4: after a resent and a new message", []uint64{after.Messages, after.NextOffset}, []uint64{uint64(len(whole.offsets)) + 1, whole.end() + 1})
}

func TestImport_damagedFolderOfRabbitMQ(t *testing.T) {
	t.Parallel()
	o, r, folder := operator{t, harness.Start(t)}, readRecorded(t, "whole"), t.TempDir()
	harness.Must(t, os.CopyFS(folder, os.DirFS(r.folder)))
	files, err := filepath.Glob(filepath.Join(folder, "*.segment"))
	harness.Must(t, err)
	edit := func(file string, change func([]byte) []byte) {
		b, err := os.ReadFile(file)
		harness.Must(t, err)
		harness.Must(t, os.WriteFile(file, change(b), 0o600))
	}
	flip := func(b []byte) []byte { b[8+48+5] ^= 1; return b }
	edit(files[1], flip)
	o.expect(1, files[1]+", byte 8: the chunk is damaged", "stream import", folder, "s")
	o.expect(3, "", "stream describe s")
	edit(files[1], flip)
	edit(files[len(files)-1], func(b []byte) []byte { return b[:len(b)-1] }) // the last chunk holds a stored offset
	out := o.expect(0, "ends with an incomplete chunk", "stream import", folder, "s")
	same(t, "R3: "+out, o.describe("s").Messages, len(r.offsets))

	o.expect(2, "*.segment files", "stream import", t.TempDir(), "empty")
	o.expect(2, "has its own settings", "stream import --max-age 1d", r.folder+".txt", "file")
}
