package workload

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/wire"
)

// PackedStream has compression.type=producer, and KafkaStream has not.
const PackedStream = "kafka-packed"

// KafkaReplayer names the client that reads PackedStream on the Kafka port.
const KafkaReplayer = "Kafka replayer"

// packedBatchBytes holds enough records that each codec shrinks them.
const packedBatchBytes = 2048

// packing has small segments, because only closed ones leave the disks for a bucket.
var packing = &history.Stream{Name: PackedStream, MessageBytes: 100, SegmentBytes: 64 << 10, Kafka: true, Packs: true}

// anyCodec draws a codec for each attempt, so a resent batch differs from the stored one.
type anyCodec []kgo.Compressor

func newAnyCodec() (all anyCodec) {
	for _, codec := range []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		c, _ := kgo.DefaultCompressor(codec) // the codec is valid
		all = append(all, c)
	}
	return all
}

func (all anyCodec) Compress(dst *bytes.Buffer, src []byte, flags ...kgo.CompressFlag) ([]byte, kgo.CompressionCodecType) {
	if i := rand.N(len(all) + 1); i < len(all) {
		return all[i].Compress(dst, src, flags...)
	}
	return src, kgo.CodecNone
}

// replayed counts the records after which a replayer seeks again.
const replayed = 300

// kafkaReplayer seeks to any earlier record, which usually lies inside a batch, and may be only in the bucket.
func kafkaReplayer() behaviour {
	var end uint64
	return func(s *session) error {
		from := rand.Uint64N(end + 1)
		start := map[string]map[int32]kgo.Offset{s.stream.Name: {0: kgo.NewOffset().At(int64(from))}}
		c, err := s.openKafka(target(rand.N(2) == 0), kgo.ConsumePartitions(start), kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.FetchMaxPartitionBytes(8<<10))
		if err != nil {
			return err
		}
		defer c.Close()
		ctx, cancel := context.WithTimeout(s.ctx, timeout)
		defer cancel()
		s.subscribing(from, "", "")
		for left := replayed; left > 0 && ctx.Err() == nil; {
			c.PollFetches(ctx).EachPartition(func(p kgo.FetchTopicPartition) {
				for _, r := range p.Records {
					op := s.begin(history.Deliver, "")
					op.Offset = uint64(r.Offset)
					op.Messages = appendMessage(nil, r.Value)
					s.record(op, history.OK, nil)
					s.progress(op)
					end = max(end, uint64(p.HighWatermark)-1)
					left--
				}
			})
		}
		return nil
	}
}

// streamReplayer is kafkaReplayer on the stream port.
func streamReplayer() behaviour {
	var end atomic.Uint64
	return func(s *session) error {
		conn, err := s.dial(anyNode)
		if err != nil {
			return err
		}
		from := rand.Uint64N(end.Load() + 1)
		ctx, enough := context.WithCancel(s.ctx)
		defer enough()
		s.subscribing(from, "", "")
		return s.consume(ctx, conn, client.ConsumerConfig{Offset: wire.FromOffset(from), StoredChunks: true, Deliver: func(d *client.Delivery) {
			end.Store(max(end.Load(), uint64(d.Committed)))
			s.progress(s.begin(history.Deliver, ""))
			if s.delivered(d, false) > from+replayed {
				enough()
			}
		}}, timeout)
	}
}
