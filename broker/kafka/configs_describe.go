package kafka

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
)

type describedConfig = kmsg.DescribeConfigsResponseResourceConfig

// resource is something that has configs.
type resource struct {
	kind kmsg.ConfigResourceType
	name string
}

var errResource = refuse(invalidRequest, "only topics and this cluster's brokers have configs")

func (h *handlers) describeConfigs(q *kmsg.DescribeConfigsRequest, a *kmsg.DescribeConfigsResponse) {
	described := map[resource]bool{} // so that a small request can't ask for a huge answer
	lists := configLists{}
	for _, r := range q.Resources {
		key := resource{kind: r.ResourceType, name: r.ResourceName}
		if described[key] {
			continue
		}
		described[key] = true
		configs, err := h.configsOf(key, lists)
		if len(r.ConfigNames) > 0 {
			configs = onlyNamed(configs, r.ConfigNames)
		}
		a.Resources = append(a.Resources, kmsg.DescribeConfigsResponseResource{
			ResourceType: key.kind, ResourceName: key.name, Configs: configs, ErrorCode: codeOf(err, requestTimedOut), ErrorMessage: messageOf(err),
		})
	}
}

func onlyNamed(configs []describedConfig, names []string) (named []describedConfig) {
	for _, c := range configs {
		if slices.Contains(names, c.Name) {
			named = append(named, c)
		}
	}
	return named
}

func (h *handlers) configsOf(r resource, lists configLists) ([]describedConfig, error) {
	switch r.kind {
	case kmsg.ConfigResourceTypeTopic:
		t, err := h.topics.visible(r.name)
		if err != nil {
			return nil, err
		}
		streams, err := h.topics.streams(t)
		if err != nil {
			return nil, err
		}
		return lists.of(stateOf(streams, h.client.MessageBytesMax())), nil
	case kmsg.ConfigResourceTypeBroker:
		return h.brokerConfigs(r.name)
	}
	return nil, errResource
}

// configState is all that decides a topic's configs.
type configState struct {
	declared catalog.KafkaConfigs
	// inForce has a value for each of retentionLimits that is not the declared one.
	inForce        [len(retentionLimits)]string
	compression    string // set if a policy overrides the declared one
	packsByDefault bool
	segmentBytes   int64
	messageBytes   int
	replicas       int
}

// stateOf goes by partition 0, but shows the lowest limits of all partitions. So no owner relies on a retention that one of
// them lacks, and a tool sees a difference that it can repair.
func stateOf(streams []*catalog.Stream, messageBytes int) configState {
	first := streams[0]
	state := configState{
		declared: first.Kafka, segmentBytes: first.InForce().SegmentSize(), messageBytes: messageBytes, replicas: len(first.Voters()),
	}
	if first.Kafka.Text == "" {
		state.declared, _ = catalog.NewKafkaConfigs(first.TopicConfigs()) // four short values
	}
	state.compression = overridingCompression(first)
	state.packsByDefault = first.PacksByDefault()
	for i, l := range retentionLimits {
		if lowest := l.lowest(streams); lowest != l.own(&catalog.Stream{Kafka: state.declared, Cleaning: first.Cleaning}) {
			state.inForce[i] = limitText(lowest)
		}
	}
	return state
}

// configLists lets the topics of one answer share their lists, which take 6 KB each.
type configLists map[configState][]describedConfig

func (l configLists) of(state configState) []describedConfig {
	if l[state] == nil {
		l[state] = state.list()
	}
	return l[state]
}

// list has each config of the table, because Spring fails at one that it misses. Tools compare strings, and manage the
// configs whose source is the topic. So the value and the source are:
//
//	              declared                          not declared
//	in force      as written, topic                 the default, default
//	overridden    the value in force, topic         the value in force, cluster
//
// With another source, no tool could remove an overridden config, and it would return when the override ends.
func (s configState) list() []describedConfig {
	declared := s.declared.Map()
	overridden := map[string]string{topicconfig.CompressionType: s.compression}
	for i, l := range retentionLimits {
		overridden[l.config] = s.inForce[i]
	}
	defaults := map[string]any{
		topicconfig.MaxMessageBytes: s.messageBytes, topicconfig.MinInSyncReplicas: quorum(s.replicas), topicconfig.SegmentBytes: s.segmentBytes,
	}
	if s.packsByDefault {
		defaults[topicconfig.CompressionType] = "producer"
	}
	list := make([]describedConfig, 0, len(topicconfig.All))
	for _, row := range topicconfig.All {
		value := row.Default
		source := kmsg.ConfigSourceDefaultConfig
		if own, varies := defaults[row.Name]; varies {
			value = fmt.Sprint(own)
		}
		written, isDeclared := declared[row.Name]
		if isDeclared {
			value = written
		}
		if inForce := overridden[row.Name]; inForce != "" {
			value = inForce
			source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
		}
		if isDeclared {
			source = kmsg.ConfigSourceDynamicTopicConfig
		}
		list = append(list, describedConfig{Name: row.Name, Value: &value, ConfigType: kmsg.ConfigType(row.Type), IsDefault: !isDeclared, Source: source})
	}
	return list
}

// brokerConfigs answers for any node with this one's settings, because one address may stand for all nodes.
func (h *handlers) brokerConfigs(number string) ([]describedConfig, error) {
	view := h.client.Directory().View()
	known := number == "" // the cluster's defaults
	for n := range view.Nodes() {
		known = known || number == fmt.Sprint(nodeNumber(n.ID))
	}
	for _, b := range h.brokers().list { // nodes that share an address have another id
		known = known || number == fmt.Sprint(b.NodeID)
	}
	if !known {
		return nil, errResource
	}
	replicas := min(catalog.Arguments{}.Copies(), view.StayingNodes())
	return []describedConfig{
		brokerConfig("auto.create.topics.enable", h.config.AutoCreate, kmsg.ConfigTypeBoolean),
		brokerConfig("default.replication.factor", replicas, kmsg.ConfigTypeInt),
		brokerConfig("delete.topic.enable", true, kmsg.ConfigTypeBoolean),
		brokerConfig("message.max.bytes", h.client.MessageBytesMax(), kmsg.ConfigTypeInt),
		brokerConfig(topicconfig.MinInSyncReplicas, quorum(replicas), kmsg.ConfigTypeInt),
		brokerConfig("num.partitions", 1, kmsg.ConfigTypeInt),
	}, nil
}

func brokerConfig(name string, value any, kind kmsg.ConfigType) describedConfig {
	return describedConfig{Name: name, Value: new(fmt.Sprint(value)), ConfigType: kind, ReadOnly: true, IsDefault: true, Source: kmsg.ConfigSourceDefaultConfig}
}
