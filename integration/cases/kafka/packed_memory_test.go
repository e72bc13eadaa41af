//go:build cases

package kafka

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"sort"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore/chunk"
)

// A repeated header is stored twice, so these messages take nearly twice the batch's weight, which is the most.
func TestPackedMemory_withTheLargestMessages(t *testing.T) {
	manyStreamReaders(t, func(size int) []*kgo.Record {
		headers := []kgo.RecordHeader{{Key: "a"}, {Key: "a", Value: bytes.Repeat([]byte("h"), size)}}
		return slices.Repeat([]*kgo.Record{{Value: make([]byte, 200), Headers: headers, Timestamp: time.Now()}}, 16)
	})
}

func TestPackedMemory_withTheMostRecords(t *testing.T) {
	manyStreamReaders(t, func(size int) []*kgo.Record {
		return slices.Repeat([]*kgo.Record{{Value: []byte{}, Timestamp: time.Now()}}, size)
	})
}

// manyStreamReaders stores the heaviest batch of a shape, with and without a codec. All readers then read the backlog at once.
func manyStreamReaders(t *testing.T, shape func(size int) []*kgo.Record) {
	weight := func(size int) int {
		records := shape(size)
		return chunk.PackedWeight(len(encodedBatch(t, "none", records...).Records), len(records))
	}
	size := sort.Search(chunk.PackedWeightMax/16, func(size int) bool { return weight(size+1) > chunk.PackedWeightMax })
	records := shape(size)
	batches := scaletest.Pick(2, 20)
	readers := scaletest.Pick(10, 100)
	underPressure(t, func(t *testing.T, n *harness.Node) {
		c := dial(t, n)
		c.create("heavy", 1, packing)
		for i := range batches {
			c.want(0, produce("heavy", encodedBatch(t, []string{"zstd", "none"}[i%2], records...)))
		}
		same(t, "the packed batches", metric(t, n, "kafka_batches_packed_total"), batches)
		began := time.Now()
		var first atomic.Pointer[chunkPrint]
		together(t, readers, func(t *testing.T, _ int) {
			for i, got := range readChunkPrints(t, n, batches) {
				same(t, "V10: the chunk's offset", got.base, i*len(records))
				got.base = 0
				first.CompareAndSwap(nil, &got)
				same(t, "V1: the chunk", got, *first.Load())
			}
		})
		same(t, "V1: the records of a chunk", first.Load().records, len(records))
		peak := peakResident(t, n)
		t.Logf("FIGURE %d readers got %d chunks of %d records, weight %d and %d bytes of messages in %.1f s; the node peaked at %d MiB, limit %d MiB",
			readers, batches, len(records), weight(size), first.Load().bytes, time.Since(began).Seconds(), peak>>20, memoryLimit>>20)
		if peak > memoryLimit {
			t.Error("that is too much")
		}
	})
}

type chunkPrint struct {
	base, records, bytes int
	checksum             uint32
}

func readChunkPrints(t *testing.T, n *harness.Node, count int) (prints []chunkPrint) {
	conn := streamClient(t, n)
	defer conn.Abort()
	delivered := make(chan chunkPrint, count)
	_, err := conn.Subscribe(bounded(t), client.ConsumerConfig{Stream: "heavy-0", Offset: client.First(), Deliver: func(d *client.Delivery) {
		delivered <- chunkPrint{base: int(d.Header.BaseOffset), records: int(d.Header.Records), bytes: len(d.Data), checksum: crc32.ChecksumIEEE(d.Data)}
	}})
	harness.Must(t, err)
	for range count {
		select {
		case p := <-delivered:
			prints = append(prints, p)
		case <-conn.Done():
			t.Fatalf("V1: the reader is disconnected after %d chunks: %v", len(prints), conn.Err())
		case <-time.After(hangs):
			t.Fatalf("V1: the reader starves after %d chunks", len(prints))
		}
	}
	return prints
}

// peakResident includes the program's code.
func peakResident(t *testing.T, n *harness.Node) int64 {
	bytes, err := statusBytes(n.PID(), "VmHWM:")
	harness.Must(t, err)
	return bytes
}

// statusBytes returns a size from a process's status in /proc.
func statusBytes(pid int, label string) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	_, line, _ := strings.Cut(string(status), label)
	var kib int64
	_, err = fmt.Sscan(line, &kib)
	return kib << 10, err
}
