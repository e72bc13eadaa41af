package speed

import (
	"bytes"
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
)

var takeOverGB = flag.Int("take-over-gb", 0, "let TestTakeOver compare a history of this size with one of 1 GB")

const (
	// A part has partMessages chunks, each with one message of savedBytes.
	partMessages = 32
	savedBytes   = 256 << 10
	// laterParts follow the last restore point, as when a busy cluster is lost.
	laterParts = 2
	// leaseInterval is that of both clusters, so a take-over waits three times as long for quiet leases.
	leaseInterval = 200 * time.Millisecond
)

// TestTakeOver prints how a take-over's time and downloads grow with the history. A miss does not fail the test.
func TestTakeOver(t *testing.T) {
	if *takeOverGB == 0 {
		t.Skip("make bench OF=takeover runs this test")
	}
	var downloaded float64
	large, small, _ := inTurn(3, func() (seconds float64) {
		seconds, downloaded = measureTakeOver(t, *takeOverGB)
		return seconds
	}, func() float64 {
		seconds, _ := measureTakeOver(t, 1)
		return seconds
	})
	x, y := Median(large), Median(small)
	printRatio(t, fmt.Sprintf("take-over of %d GB, to 1.5 × that of 1 GB plus 2 s", *takeOverGB), []float64{x / (1.5*y + 2)}, "≤", 1, fmt.Sprintf("%.2f and %.2f s", x, y))
	printRatio(t, "its downloads, in percent of the history", []float64{downloaded / float64(*takeOverGB) / 1e7}, "≤", 2, fmt.Sprintf("%.0f MB", downloaded/1e6))
}

// measureTakeOver returns the command's time without the wait for quiet leases, and what it and the node have read.
func measureTakeOver(t *testing.T, gb int) (seconds, downloaded float64) {
	root := t.TempDir()
	flags := []string{"--bucket-url", "file://" + root, "--bucket-interval", leaseInterval.String()}
	messages := loseCluster(t, root, harness.Start(t, flags...)).grow(gb * 1e9 / (partMessages * savedBytes))
	n := harness.Start(t, flags...)
	defer n.Stop()
	awaitLease(t, n)
	before, began := bytesRead(t), time.Now()
	n.Run(t, "restore", "file://"+root, "--take-over", "--yes").Want(0, "took over 1 stream")
	seconds = (time.Since(began) - 3*leaseInterval).Seconds()
	byCommand := bytesRead(t) - before

	n.Publish(t, "old", []byte("new"))
	if got := rig.GetJSON[admin.Stream](t, n, "/api/v1/streams/%2F/old").Messages; got != messages+1 || byCommand < laterParts*partMessages*savedBytes {
		t.Errorf("the stream has %d of %d messages, and the command has read %.0f bytes", got, messages+1, byCommand)
	}
	byNode, err := n.Metric("/metrics", "millrace_bucket_received_bytes_total")
	check(t, err)
	return seconds, byCommand + byNode
}

// bytesRead counts all that this process and its finished commands have read, from files and sockets.
func bytesRead(t *testing.T) (count float64) {
	text, err := os.ReadFile("/proc/self/io")
	check(t, err)
	_, err = fmt.Sscanf(string(text), "rchar: %f", &count)
	check(t, err)
	return count
}

// lostFolder is the folder of a stopped cluster with the stream "old".
type lostFolder struct {
	t      *testing.T
	path   string
	stream chunk.Incarnation
	time   chunk.Timestamp
}

func loseCluster(t *testing.T, root string, n *harness.Node) *lostFolder {
	defer n.Stop()
	awaitLease(t, n)
	n.Run(t, "stream", "create", "old").Want(0)
	rig.Eventually(t, "a restore point", func() bool { return strings.Contains(n.Run(t, "bucket", "status", "-o", "json").Out, `"saved"`) })
	f := &lostFolder{t: t, path: filepath.Join(root, rig.GetJSON[bucket.Status](t, n, bucket.Path).Folder), time: chunk.Timestamp(time.Now().UnixMilli())}
	check(t, f.stream.UnmarshalText([]byte(rig.GetJSON[admin.Stream](t, n, "/api/v1/streams/%2F/old").Incarnation)))
	return f
}

// grow gives the stream a history. The parts before the restore point are sparse files with the right keys and
// sizes, so they cost neither time nor space. A take-over that read one would report it as damaged.
func (f *lostFolder) grow(parts int) (messages uint64) {
	const epoch = 9
	for i := range parts {
		p := layout.Part{Stream: f.stream, First: chunk.Offset(messages), Next: chunk.Offset(messages + partMessages), Time: f.time, Epoch: epoch}
		messages += partMessages
		p.Totals = catalog.Totals{Bytes: messages * (savedBytes + chunk.ClientHeaderLength), Messages: messages}
		p.Size = partMessages * savedBytes
		var data []byte
		if i == parts-laterParts {
			point := layout.RestorePoint{Stream: f.stream, Epoch: epoch, ClockMillis: 1, Time: f.time, From: p.First, Next: p.First}
			data, point.Seal = f.file(p.First, p.First)
			f.put(point.Key(), data, point.Size)
		}
		if i >= parts-laterParts {
			data, p.Seal = f.file(p.First, p.Next)
		}
		f.put(p.Key(), data, p.Size)
	}
	return messages
}

func (f *lostFolder) file(first, next chunk.Offset) ([]byte, layout.Seal) {
	var file bytes.Buffer
	w, entry := archive.NewWriter(&file, archive.Version1, f.stream, first), make([]byte, savedBytes)
	binary.BigEndian.PutUint32(entry, savedBytes-4)
	for o := first; o < next; o++ {
		check(f.t, w.Add(&archive.Chunk{LSN: chunk.LSN(o + 1), Content: chunk.Content{BaseOffset: o, Timestamp: f.time, Entries: 1, Records: 1, Data: entry}}))
	}
	contents, err := w.Finish(&archive.Batch{Description: &archive.Description{VHost: "/", Name: "old"}})
	check(f.t, err)
	return file.Bytes(), layout.Seal{Size: int64(file.Len()), Checksum: contents.Checksum}
}

func (f *lostFolder) put(key string, data []byte, size int64) {
	path := filepath.Join(f.path, key)
	check(f.t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(f.t, os.WriteFile(path, data, 0o600))
	check(f.t, os.Truncate(path, size))
}
