package catalog

import (
	"errors"
	"fmt"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// createTopic creates a stream as the Kafka port does.
func (w *world) createTopic(name string, configs ...string) {
	w.t.Helper()
	n := newStream(name, "n1")
	n.Incarnation += chunk.Incarnation(w.now)
	if len(configs) > 0 {
		n.Kafka = kafkaConfigs(configs...)
	}
	n.Packing = TopicPacking(n.Arguments, n.Kafka)
	w.ok(&CreateStreams{[]NewStream{n}})
}

func (w *world) configure(name string, configs ...string) {
	w.t.Helper()
	s := w.get(name)
	w.ok(&SetKafkaConfigs{VHost: "/", Changes: []KafkaConfigsChange{{Streams: []chunk.Incarnation{s.Incarnation}, From: s.Kafka, To: kafkaConfigs(configs...)}}})
}

func (w *world) deletePolicy() {
	w.t.Helper()
	w.ok(&ChangePolicies{VHost: "/", Delete: []PolicyName{{Name: "p"}}})
}

// wantCompression compares the value, its source, and the codec in which a batch of snappy is stored.
func (w *world) wantCompression(name, want string, stored chunk.Compression) {
	w.t.Helper()
	restored, err := Restore(w.state.Encode())
	if err != nil {
		w.t.Fatal(err)
	}
	s, _ := restored.Stream("/", name)
	value, from := s.Compression()
	if got := fmt.Sprint(value, " ", from); got != want || s.CodecFor(chunk.CompressionSnappy) != stored {
		w.t.Errorf("%q has %s, and stores codec %d; want %s and %d", name, got, s.CodecFor(chunk.CompressionSnappy), want, stored)
	}
}

const asSent = chunk.CompressionSnappy

func TestDefaultCompression_returnsAfterEachOverride(t *testing.T) {
	w := policyWorld(t, Release011)
	w.createTopic("t")
	w.wantCompression("t", "producer by default", asSent)
	w.wantPacks("s", false) // another port has declared it

	w.configure("t", "retention.bytes=1000")
	w.wantCompression("t", "producer by default", asSent)
	for _, value := range compressionTypes {
		stored := codecNamed(value)
		if !namesCodec(value) {
			stored = asSent
		}
		w.ok(setPolicies(false, compressionPolicy(value)))
		w.wantCompression("t", value+` by policy "p"`, stored)
		w.deletePolicy()
		w.wantCompression("t", "producer by default", asSent)

		w.configure("t", "compression.type="+value)
		w.wantCompression("t", value+" by its Kafka configs", stored)
		w.configure("t", "retention.bytes=1000")
		w.wantCompression("t", "producer by default", asSent)
	}
}

func TestDefaultCompression_needsAllNodes(t *testing.T) {
	n := newStream("t", "n1")
	n.Packing = TopicPacking(Arguments{}, KafkaConfigs{})
	if err := policyWorld(t, Release010).state.CheckCommand(Command{Body: &CreateStreams{[]NewStream{n}}}); !errors.Is(err, ErrOldMember) {
		t.Errorf("beside a node of 0.10: %v", err)
	}
	n.Packing.Default = "brotli"
	policyWorld(t, Release011).refused(&CreateStreams{[]NewStream{n}}, ErrBadArgument)
}

func TestCompression_policyDoesNotHideTheTopicsCodec(t *testing.T) {
	w := policyWorld(t, Release011)
	w.createTopic("t", "compression.type=gzip")
	for _, value := range []string{"producer", "zstd"} {
		w.ok(setPolicies(false, compressionPolicy(value)))
		w.wantCompression("t", "gzip by its Kafka configs", chunk.CompressionGzip)
	}
	w.ok(setPolicies(false, compressionPolicy("uncompressed")))
	w.wantPacks("t", false)
}

// A consumer of such a topic may lack the codec, because it has only ever got those of the producers.
func TestCompression_codecFromBeforeTheUpgrade(t *testing.T) {
	w := policyWorld(t, Release010)
	w.declareCompressed("argument", "gzip")
	w.configure("s", "compression.type=gzip")
	w.ok(&PutNode{ID: "n1", Disk: "d", Version: "0.11.0"})
	w.ok(&RaiseVersion{To: Release011})
	w.configure("s", "compression.type=gzip", "retention.ms=1000")
	w.ok(setPolicies(false, compressionPolicy("producer")))
	w.deletePolicy()
	w.wantCompression("s", "gzip by its Kafka configs", asSent)
	w.wantCompression("argument", "gzip as declared", asSent)

	w.configure("argument", "flush.ms=1")
	w.wantPacks("argument", false)
	w.configure("s", "compression.type=lz4")
	w.wantCompression("s", "lz4 by its Kafka configs", chunk.CompressionLZ4)
	w.ok(setPolicies(false, compressionPolicy("zstd")))
	w.wantCompression("argument", `zstd by policy "p"`, chunk.CompressionZstd)
	w.deletePolicy()
	w.wantPacks("argument", false)
	w.declareCompressed("new", "gzip")
	w.wantCompression("new", "gzip as declared", chunk.CompressionGzip)
}

func TestDefaultCompression_inCopies(t *testing.T) {
	for _, policy := range compressionTypes {
		w := policyWorld(t, Release011)
		w.createTopic("original")
		w.ok(setPolicies(false, compressionPolicy(policy)))
		original := w.get("original")
		n := newStream("restored", "n1")
		n.OriginalCompression, _ = original.Compression()
		n.Packing = new(original.Packing())
		w.stream("partition", "n1")
		w.ok(&CreateSuperStream{VHost: "/", Name: "t", Partitions: []NewPartition{{NewStream: n, Key: "r"}}})
		w.ok(&BindPartitions{VHost: "/", Name: "t", Partitions: []Partition{{Stream: "partition", Key: "p"}}, Grows: true})
		w.ok(&UndeleteStreams{Streams: w.deleteKeeping(original), As: "undeleted"})
		w.deletePolicy()
		for _, name := range []string{"restored", "partition", "undeleted"} {
			w.wantCompression(name, "producer by default", asSent)
		}
	}
}

func TestPackingLike_keepsTheCodecOfAMissingPolicy(t *testing.T) {
	s := Stream{}.PackingLike("gzip", Packing{AsKafka: true, Default: asProduced})
	s.Policy.Compression = asProduced
	if s.CodecFor(asSent) != chunk.CompressionGzip {
		t.Errorf("the copy has %q", s.DefaultCompression)
	}
}
