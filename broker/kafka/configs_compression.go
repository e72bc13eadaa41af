package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
)

// overridingCompression returns the value that takes the place of a partition's own, or of its default, or "". It is a
// policy's, or a copied one. Neither replaces the codec of a topic that packs, so a tool that declares lz4 under a policy
// with producer reads lz4 back, and sees nothing to repair.
func overridingCompression(s *catalog.Stream) string {
	own := withoutOverrides(s)
	if s.PacksByDefault() {
		own = own.PackingLike("", s.Packing())
	}
	if s.PacksBatches() == own.PacksBatches() && s.Codec() == own.Codec() {
		return ""
	}
	inForce, _ := s.Compression()
	return inForce
}

// checkCompressionInForce refuses a new value that a policy would override, because the owner would rely on it.
// It lets the config be removed or repeated, so that a tool can still change the others.
func checkCompressionInForce(s *catalog.Stream, to catalog.KafkaConfigs) error {
	own, _ := withoutOverrides(s).Compression()
	isNew := to.Compression != "" && to.Compression != own
	inForce := overridingCompression(s.WithKafka(to))
	if !isNew || inForce == "" {
		return nil
	}
	return refuse(policyViolation, "%s=%s would have no effect, because the partition %q has the value %s by policy %q; ask an operator to change that (see millrace policy set)",
		topicconfig.CompressionType, to.Compression, s.Name, inForce, s.Policy.Name)
}

// setsCompression reports whether the edits ask for a compression.type, which then replaces a copied one. A deletion
// does not count, because MirrorMaker deletes each default of its source.
func (e configEdits) setsCompression() bool {
	return slices.ContainsFunc(e.edits, func(edit configEdit) bool {
		return edit.name == topicconfig.CompressionType && edit.op == kmsg.IncrementalAlterConfigOpSet
	})
}

func withoutOverrides(s *catalog.Stream) *catalog.Stream {
	return &catalog.Stream{Arguments: s.Arguments, Kafka: s.Kafka}
}
