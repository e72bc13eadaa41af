package kafka

import (
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

type topicConfig = kmsg.DescribeConfigsResponseResourceConfig

func (h *handlers) describeConfigs(q *kmsg.DescribeConfigsRequest, a *kmsg.DescribeConfigsResponse) {
	type resource struct {
		kind kmsg.ConfigResourceType
		name string
	}
	described := map[resource]bool{} // so that a small request can't ask for a huge answer
	for _, r := range q.Resources {
		key := resource{kind: r.ResourceType, name: r.ResourceName}
		if described[key] {
			continue
		}
		described[key] = true
		configs, err := h.configsOf(key.kind, key.name)
		if len(r.ConfigNames) > 0 {
			configs = slices.DeleteFunc(configs, func(c topicConfig) bool { return !slices.Contains(r.ConfigNames, c.Name) })
		}
		a.Resources = append(a.Resources, kmsg.DescribeConfigsResponseResource{
			ResourceType: key.kind, ResourceName: key.name, Configs: configs, ErrorCode: codeOf(err, requestTimedOut), ErrorMessage: messageOf(err),
		})
	}
}

var errResource = refuse(invalidRequest, "only topics and this cluster's brokers have configs")

func (h *handlers) configsOf(kind kmsg.ConfigResourceType, name string) ([]topicConfig, error) {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		return h.topicConfigs(name)
	case kmsg.ConfigResourceTypeBroker:
		return h.brokerConfigs(name)
	}
	return nil, errResource
}

// topicConfigs returns what is in force on partition 0.
func (h *handlers) topicConfigs(name string) ([]topicConfig, error) {
	t, err := h.topics.visible(name)
	if err != nil {
		return nil, err
	}
	stream, err := h.topics.stream(t, 0)
	if err != nil {
		return nil, err
	}
	arguments := stream.InForce()
	millis := int64(unlimited)
	if seconds, ok := arguments.MaxAgeSeconds(); ok {
		millis = min(seconds, math.MaxInt64/1000) * 1000
	}
	length, hasLength := arguments.MaxLength()
	if !hasLength {
		length = unlimited
	}
	return []topicConfig{
		newConfig(cleanupPolicy, "delete", kmsg.ConfigTypeList, false),
		newConfig("max.message.bytes", h.client.MessageBytesMax(), kmsg.ConfigTypeInt, false),
		newConfig("message.timestamp.type", "CreateTime", kmsg.ConfigTypeString, false),
		newConfig(minInSyncReplicas, quorum(len(stream.Voters())), kmsg.ConfigTypeInt, false),
		newConfig(retentionBytes, length, kmsg.ConfigTypeLong, hasLength),
		newConfig(retentionMillis, millis, kmsg.ConfigTypeLong, millis != unlimited),
		newConfig(segmentBytes, arguments.SegmentSize(), kmsg.ConfigTypeLong, stream.Arguments.SegmentBytes.Given),
	}, nil
}

// brokerConfigs answers for any node with this one's settings, because one address may stand for all nodes.
func (h *handlers) brokerConfigs(number string) ([]topicConfig, error) {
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
	return []topicConfig{
		newConfig("auto.create.topics.enable", h.config.AutoCreate, kmsg.ConfigTypeBoolean, false),
		newConfig("default.replication.factor", min(catalog.Arguments{}.Copies(), view.StayingNodes()), kmsg.ConfigTypeInt, false),
		newConfig("message.max.bytes", h.client.MessageBytesMax(), kmsg.ConfigTypeInt, false),
		newConfig("num.partitions", 1, kmsg.ConfigTypeInt, false),
	}, nil
}

func newConfig(name string, value any, kind kmsg.ConfigType, setOnTopic bool) topicConfig {
	c := topicConfig{Name: name, Value: new(fmt.Sprint(value)), ConfigType: kind, IsDefault: !setOnTopic, Source: kmsg.ConfigSourceDefaultConfig}
	if setOnTopic {
		c.Source = kmsg.ConfigSourceDynamicTopicConfig
	}
	return c
}
