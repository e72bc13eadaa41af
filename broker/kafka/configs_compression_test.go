package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
	"github.com/millrace/millrace/segstore/chunk"
)

// newTopic returns a partition as the port creates it, under a policy.
func newTopic(config, policy string) *catalog.Stream {
	s := catalog.Stream{Policy: catalog.Rule{Name: "p", Compression: policy}}
	if config != "" {
		s.Kafka, _ = catalog.NewKafkaConfigs(map[string]string{topicconfig.CompressionType: config})
	}
	return s.PackingLike("", *catalog.TopicPacking(s.Arguments, s.Kafka))
}

// Tools manage the configs whose source is the topic, and compare their values with a file.
func TestDescribedCompression(t *testing.T) {
	const byDefault, byCluster, byTopic = kmsg.ConfigSourceDefaultConfig, kmsg.ConfigSourceDynamicDefaultBrokerConfig, kmsg.ConfigSourceDynamicTopicConfig
	for _, row := range []struct {
		stream *catalog.Stream
		value  string
		source kmsg.ConfigSource
	}{
		{&catalog.Stream{}, "uncompressed", byDefault},
		{newTopic("", ""), "producer", byDefault},
		{newTopic("", "producer"), "producer", byDefault},
		{newTopic("", "gzip"), "gzip", byCluster},
		{newTopic("", "uncompressed"), "uncompressed", byCluster},
		{newTopic("lz4", "producer"), "lz4", byTopic},
		{newTopic("lz4", "gzip"), "lz4", byTopic},
		{newTopic("producer", "gzip"), "producer", byTopic},
		{newTopic("lz4", "uncompressed"), "uncompressed", byTopic},
	} {
		state := configState{declared: row.stream.Kafka, compression: overridingCompression(row.stream), packsByDefault: row.stream.PacksByDefault()}
		got := onlyNamed(state.list(), []string{topicconfig.CompressionType})[0]
		if *got.Value != row.value || got.Source != row.source {
			t.Errorf("%q under the policy %q: %s from %s", row.stream.Kafka.Compression, row.stream.Policy.Compression, *got.Value, got.Source)
		}
	}
}

func TestServedCodecs(t *testing.T) {
	const none, gzip, snappy, lz4, zstd = chunk.CompressionNone, chunk.CompressionGzip, chunk.CompressionSnappy, chunk.CompressionLZ4, chunk.CompressionZstd
	all := []chunk.Compression{none, gzip, snappy, lz4, zstd}
	for _, row := range []struct {
		config, policy string
		version        int16
		want           []chunk.Compression
	}{
		{"", "", 12, all},
		{"", "", 9, all[:4]},
		{"gzip", "", 12, all[:2]},
		{"gzip", "producer", 12, all[:2]},
		{"gzip", "uncompressed", 12, all[:1]},
		{"", "zstd", 12, []chunk.Compression{none, zstd}},
		{"zstd", "", 9, all[:1]},
	} {
		served := servedCodecs(row.version, newTopic(row.config, row.policy))
		if got := slices.DeleteFunc(slices.Clone(all), func(c chunk.Compression) bool { return !served.has(c) }); !slices.Equal(got, row.want) {
			t.Errorf("%+v: got %v", row, got)
		}
	}
}
