package kafka

import (
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
)

// configEdits is a change of one topic's configs.
type configEdits struct {
	replaceAll bool // the configs that no edit names are removed
	edits      []configEdit
}

type configEdit struct {
	name  string
	op    kmsg.IncrementalAlterConfigOp
	value *string
}

// checkForm refuses what is wrong for any topic.
func (e configEdits) checkForm() error {
	named := map[string]bool{}
	for _, edit := range e.edits {
		switch {
		case named[edit.name]:
			return refuse(invalidRequest, "the request names the config %.100q twice", edit.name)
		case edit.op < kmsg.IncrementalAlterConfigOpSet || edit.op > kmsg.IncrementalAlterConfigOpSubtract:
			return refuse(invalidRequest, "%d is no operation on a config", edit.op)
		case edit.value == nil && edit.op != kmsg.IncrementalAlterConfigOpDelete:
			return refuse(invalidRequest, "the config %.100q has a null value", edit.name)
		}
		named[edit.name] = true
	}
	return nil
}

// appliedTo returns a stream's configs after the edits, which have passed checkForm.
//
// It checks only the values that change. A topic may have one that is refused now, such as the min.insync.replicas of a
// larger cluster, and that must not keep a tool from changing the others.
func (e configEdits) appliedTo(s *catalog.Stream, replicas int) (catalog.KafkaConfigs, error) {
	before := s.TopicConfigs()
	after := maps.Clone(before)
	if e.replaceAll {
		clear(after)
	}
	for _, edit := range e.edits {
		if err := edit.apply(after); err != nil {
			return s.Kafka, err
		}
	}
	// A declared limit shows as a config. Once a request has named it, it must beat a policy like one.
	adoptsLimit := s.ConfigsFirst && slices.ContainsFunc(e.edits, configEdit.setsLimit)
	if maps.Equal(before, after) && !adoptsLimit {
		return s.Kafka, nil
	}
	changed := maps.Clone(after)
	maps.DeleteFunc(changed, func(name, value string) bool {
		old, had := before[name]
		return had && old == value
	})
	if err := checkConfigs(changed, replicas); err != nil {
		return s.Kafka, err
	}
	return catalog.NewKafkaConfigs(after)
}

func (edit configEdit) setsLimit() bool {
	isLimit := edit.name == topicconfig.RetentionMillis || edit.name == topicconfig.RetentionBytes
	return isLimit && edit.op == kmsg.IncrementalAlterConfigOpSet
}

// apply deletes even an unknown config, because MirrorMaker deletes each default of its source.
func (edit configEdit) apply(configs map[string]string) error {
	switch edit.op {
	case kmsg.IncrementalAlterConfigOpSet:
		configs[edit.name] = *edit.value
		return nil
	case kmsg.IncrementalAlterConfigOpDelete:
		delete(configs, edit.name)
		return nil
	}
	row, known := topicconfig.Find(edit.name)
	if !known || row.Type != topicconfig.List {
		return refuse(invalidConfig, "%.100q is no list, so nothing can be appended to it or subtracted from it", edit.name)
	}
	value, declared := configs[edit.name]
	if !declared {
		value = row.Default
	}
	configs[edit.name] = strings.Join(edit.editList(topicconfig.Items(value)), ",")
	return nil
}

func (edit configEdit) editList(list []string) []string {
	given := topicconfig.Items(*edit.value)
	if edit.op == kmsg.IncrementalAlterConfigOpSubtract {
		return slices.DeleteFunc(list, func(item string) bool { return slices.Contains(given, item) })
	}
	listed := map[string]bool{}
	return slices.DeleteFunc(append(list, given...), func(item string) bool {
		repeated := listed[item]
		listed[item] = true
		return repeated
	})
}
