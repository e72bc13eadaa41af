//go:build cases

package kafka

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pierrec/lz4/v4"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/packed/packedtest"
	"github.com/millrace/millrace/segstore/chunk"
)

// Kafka stores a producer's batches as they came, so their sizes tell what it keeps. integration/clients asks Kafka itself.
func TestPacked_keepsWhatKafkaKeeps(t *testing.T) {
	n, _ := start(t)
	orders := rig.Orders(72_000)
	of := func(codec chunk.Compression) func([]packedtest.Record) []byte {
		return func(records []packedtest.Record) []byte { return packedtest.Batch(codec, records...) }
	}
	likeAiokafka := func(records []packedtest.Record) []byte {
		var frame bytes.Buffer
		w := lz4.NewWriter(&frame)
		harness.Must(t, w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.BlockChecksumOption(true)))
		_, err := w.Write(packedtest.Records(records...))
		harness.Must(t, err)
		harness.Must(t, w.Close())
		return packedtest.BatchOf(chunk.CompressionLZ4, frame.Bytes(), records...)
	}
	for topic, row := range map[string]struct {
		batch         func([]packedtest.Record) []byte
		each, batches int
	}{
		"usual":        {of(chunk.CompressionZstd), 400, 60},
		"unusual":      {likeAiokafka, 200, 60},
		"heavy.none":   {of(chunk.CompressionNone), 12_000, 6},
		"heavy.gzip":   {of(chunk.CompressionGzip), 12_000, 6},
		"heavy.snappy": {of(chunk.CompressionSnappy), 12_000, 6},
		"heavy.lz4":    {of(chunk.CompressionLZ4), 12_000, 6},
		"heavy.zstd":   {of(chunk.CompressionZstd), 12_000, 6},
	} {
		var log rig.KafkaLog
		for records := range slices.Chunk(orders[:row.each*row.batches], row.each) {
			log.Append(row.batch(records))
		}
		t.Logf("FIGURE %s: %s", topic, log.Replay(t, n, topic))
	}
}
