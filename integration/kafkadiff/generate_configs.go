package kafkadiff

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type configValue = kmsg.CreateTopicsRequestTopicConfig

func config(name, value string) configValue { return configValue{Name: name, Value: &value} }

// ordinaryConfigs delete nothing while a program runs, and refuse no record that the defaults take.
var ordinaryConfigs = [][]configValue{
	{config("retention.ms", "86400000"), config("retention.ms", "604800500"), config("retention.ms", "-1")},
	{config("retention.bytes", "1073741824"), config("retention.bytes", "-1")},
	{config("segment.bytes", "10485760")},
	{config("cleanup.policy", "delete")},
	{config("min.insync.replicas", "1")},
	{config("compression.type", "producer")},
	{config("segment.ms", "3600000")},
	{config("message.timestamp.type", "CreateTime")},
}

// Values on both sides of the bounds that Kafka's configs have, and in the forms that people write.
var (
	numbers = []string{
		"-3", "-2", "-1", "0", "1", "2", "4", "9", "18", "23", "1500", "1048576", "86400000", "2147483647", "2147483648",
		"9223372036854775807", "9223372036854775808", " 60000000 ", "+5", "007", "1.5", "1d", "",
	}
	switches  = []string{"true", "false", "TRUE", " false", "1", ""}
	throttles = []string{"", "*", "0:1", "0:1,1:2", "0:1, 1:2", "0", "*,0:1"}
)

// allConfigs are those of Kafka 3 and 4. The list does not come from the product's, so that it can show a gap there.
var allConfigs = []struct {
	name   string
	values []string
}{
	{"cleanup.policy", []string{"delete", "compact", "compact,delete", "delete,delete", " delete", "DELETE", ""}},
	{"compression.gzip.level", numbers},
	{"compression.lz4.level", numbers},
	{"compression.type", []string{"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd", "none", "GZIP", ""}},
	{"compression.zstd.level", numbers},
	{"delete.retention.ms", numbers},
	{"errors.deadletterqueue.group.enable", switches},
	{"file.delete.delay.ms", numbers},
	{"flush.messages", numbers},
	{"flush.ms", numbers},
	{"follower.replication.throttled.replicas", throttles},
	{"index.interval.bytes", numbers},
	{"leader.replication.throttled.replicas", throttles},
	{"local.retention.bytes", numbers},
	{"local.retention.ms", numbers},
	{"max.compaction.lag.ms", numbers},
	{"max.decompressed.message.bytes", append([]string{"2147483639"}, numbers...)},
	{"max.message.bytes", numbers},
	{"message.downconversion.enable", switches},
	{"message.format.version", []string{"3.0-IV1", "2.8", "x", ""}},
	{"message.timestamp.after.max.ms", numbers},
	{"message.timestamp.before.max.ms", numbers},
	{"message.timestamp.difference.max.ms", numbers},
	{"message.timestamp.type", []string{"CreateTime", "LogAppendTime", "createtime", ""}},
	{"min.cleanable.dirty.ratio", []string{"0", "0.1", "0.50", ".5", "1", "1.1", "-0.1", "1e-2", "x", ""}},
	{"min.compaction.lag.ms", numbers},
	{"min.insync.replicas", numbers},
	{"preallocate", switches},
	{"remote.copy.lag.bytes", numbers},
	{"remote.copy.lag.ms", numbers},
	{"remote.log.copy.disable", switches},
	{"remote.log.delete.on.disable", switches},
	{"remote.storage.enable", switches},
	{"retention.bytes", numbers},
	{"retention.ms", numbers},
	{"segment.bytes", numbers},
	{"segment.index.bytes", numbers},
	{"segment.jitter.ms", numbers},
	{"segment.ms", numbers},
	{"unclean.leader.election.enable", switches},
}

var (
	// usualConfigs are read back after each change.
	usualConfigs  = []string{"cleanup.policy", "compression.type", "max.message.bytes", "message.timestamp.type", "min.insync.replicas", "retention.bytes", "retention.ms", "segment.bytes", "segment.ms"}
	brokerConfigs = []string{"auto.create.topics.enable", "default.replication.factor", "delete.topic.enable", "message.max.bytes", "min.insync.replicas", "num.partitions"}
)

func (g *generator) someOrdinaryConfigs() (list []configValue) {
	for _, values := range ordinaryConfigs {
		if g.oneIn(3) {
			list = append(list, pick(g, values...))
		}
	}
	return list
}

// oddConfig favours those that Millrace enforces.
func (g *generator) oddConfig() configValue {
	c := pick(g, allConfigs...)
	for enforced := g.oneIn(3); enforced && !slices.Contains(usualConfigs, c.name); {
		c = pick(g, allConfigs...)
	}
	return mostly(g, 12, config(c.name, pick(g, c.values...)), configValue{Name: c.name}, config("no.such.config", "1"), config("RETENTION.MS", "60000"), configValue{Name: "no.such.config"})
}

func (g *generator) readConfigsBack(topic string, changed ...configValue) {
	names := slices.Clone(usualConfigs)
	for _, c := range changed {
		names = append(names, c.Name)
	}
	g.add(&kmsg.DescribeConfigsRequest{Version: g.version(kmsg.DescribeConfigs), Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: names},
	}})
}

func (g *generator) describeConfigs() {
	q := &kmsg.DescribeConfigsRequest{Version: g.version(kmsg.DescribeConfigs), IncludeSynonyms: g.oneIn(4), IncludeDocumentation: g.oneIn(4)}
	for range 1 + g.IntN(2) {
		r := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: g.topicName()}
		r.ConfigNames = mostly(g, 2, []string{pick(g, allConfigs...).name, "no.such.config"}, nil, []string{})
		if g.oneIn(3) {
			r.ResourceType = mostly(g, 4, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeUnknown)
			r.ResourceName = mostly(g, 3, fmt.Sprint(theBroker), "", "77", "x")
			r.ConfigNames = append(slices.Clone(brokerConfigs), "log.retention.hours")
		}
		q.Resources = append(q.Resources, r)
	}
	g.add(q)
}

// A configChange is a request for either call that alters configs. AlterConfigs has no operations.
type configChange struct {
	incremental, validateOnly bool
	resources                 []kmsg.IncrementalAlterConfigsRequestResource
}

func (g *generator) newConfigChange(topic string, configs ...configValue) *configChange {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}
	for _, c := range configs {
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Name, Value: c.Value})
	}
	return &configChange{incremental: g.oneIn(2), resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
}

func (g *generator) addConfigChange(c *configChange, note string) {
	if c.incremental {
		g.addStep(Step{note: note, request: &kmsg.IncrementalAlterConfigsRequest{Version: g.version(kmsg.IncrementalAlterConfigs), Resources: c.resources, ValidateOnly: c.validateOnly}})
		return
	}
	q := &kmsg.AlterConfigsRequest{Version: g.version(kmsg.AlterConfigs), ValidateOnly: c.validateOnly}
	for _, r := range c.resources {
		whole := kmsg.AlterConfigsRequestResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		for _, config := range r.Configs {
			whole.Configs = append(whole.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: config.Name, Value: config.Value})
		}
		q.Resources = append(q.Resources, whole)
	}
	g.addStep(Step{note: note, request: q})
}

// alterConfigs changes a lasting topic, which must keep its records.
func (g *generator) alterConfigs() {
	topic := pick(g, g.topics...).name
	c := g.newConfigChange(topic, g.someOrdinaryConfigs()...)
	c.validateOnly = g.oneIn(5)
	for i := range c.resources[0].Configs {
		if edit := &c.resources[0].Configs[i]; c.incremental && g.oneIn(3) {
			edit.Op = kmsg.IncrementalAlterConfigOpDelete
			edit.Value = pick(g, nil, edit.Value)
		}
	}
	g.addConfigChange(c, "")
	g.readConfigsBack(topic)
}

// tryConfigValues only validates, so that one request can try many values, and none can spoil a topic.
func (g *generator) tryConfigValues() {
	q := &kmsg.CreateTopicsRequest{Version: g.versionFrom(kmsg.CreateTopics, 1), TimeoutMillis: timeoutMillis, ValidateOnly: true}
	q.Version = min(q.Version, plainCreationMax)
	for range 12 {
		q.Topics = append(q.Topics, kmsg.CreateTopicsRequestTopic{Topic: g.scratchName(), NumPartitions: 1, ReplicationFactor: 1, Configs: []configValue{g.oddConfig()}})
	}
	g.add(q)
}

// alterConfigsOddly uses a topic of its own, which has no records.
func (g *generator) alterConfigsOddly() {
	topic := g.scratchName()
	g.add(g.newTopic(topic, 1))
	changed := g.oddConfig()
	c := g.newConfigChange(topic, changed)
	c.validateOnly = g.oneIn(6)
	r := &c.resources[0]
	edit := func(op kmsg.IncrementalAlterConfigOp, to configValue) {
		changed = to
		c.incremental = true
		r.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: to.Name, Op: op, Value: to.Value}}
	}
	ordinary := func() {
		edit(kmsg.IncrementalAlterConfigOpSet, config("retention.ms", "60000"))
		c.incremental = g.oneIn(2)
	}
	odd := variation{"an odd config", func() {}}
	var step Step
	g.vary(&step, 1, []variation{
		odd, odd, odd, odd,
		{"beside an ordinary one", func() {
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "segment.jitter.ms", Value: new("5")})
		}},
		{"a deletion", func() { edit(kmsg.IncrementalAlterConfigOpDelete, configValue{Name: changed.Name}) }},
		{"a list", func() {
			const name = "leader.replication.throttled.replicas"
			g.addConfigChange(g.newConfigChange(topic, config(name, pick(g, "", "0:1", "0:1,1:2"))), "")
			edit(pick(g, kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract), config(name, pick(g, "0:1", "2:3", "1:2,2:3", "x")))
		}},
		{"a policy", func() {
			edit(pick(g, kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract), config("cleanup.policy", pick(g, "delete", "compact")))
		}},
		{"no list", func() {
			edit(pick(g, kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract), config(pick(g, "retention.ms", "no.such.config"), "1"))
		}},
		{"an unknown operation", func() { edit(9, config("retention.ms", "60000")) }},
		{"no configs", func() { r.Configs = nil }},
		{"a config twice", func() {
			ordinary()
			r.Configs = append(r.Configs, r.Configs...)
		}},
		{"a name twice", func() {
			ordinary()
			c.incremental = true // Kafka never answers such an AlterConfigs
			c.resources = append(c.resources, *r)
		}},
		{"beside a missing topic", func() {
			ordinary()
			c.resources = append(c.resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: r.ResourceType, ResourceName: g.missingTopic(), Configs: r.Configs})
		}},
		{"a broker", func() {
			edit(kmsg.IncrementalAlterConfigOpSet, config("message.max.bytes", "2000000"))
			c.incremental = g.oneIn(2)
			c.validateOnly = true // all programs share the broker
			r.ResourceType = kmsg.ConfigResourceTypeBroker
			r.ResourceName = pick(g, fmt.Sprint(theBroker), "")
		}},
		{"an unknown type of resource", func() {
			ordinary()
			r.ResourceType = kmsg.ConfigResourceTypeUnknown
		}},
	})
	g.addConfigChange(c, step.note)
	g.readConfigsBack(topic, changed)
}

// limitBatches tries batches on both sides of max.message.bytes, and the larger one again without the limit.
func (g *generator) limitBatches() {
	p := &partitionModel{topic: g.scratchName()}
	version := g.versionFrom(kmsg.Produce, batchesSince)
	b := g.batch(version)
	b.enlarge(0, 2000) // uncompressed, so that its size does not depend on a library
	encoded := b.encode()
	limit := func(bytes int) configValue { return config("max.message.bytes", fmt.Sprint(bytes)) }
	q := g.newTopic(p.topic, 1)
	q.Topics[0].Configs = []configValue{limit(len(encoded) - g.IntN(2))}
	g.add(q)
	for _, configs := range [][]configValue{{limit(len(encoded) - g.IntN(2))}, {limit(len(encoded) + 1)}} {
		g.addStep(Step{request: produceOne(version, p, encoded), note: b.String()})
		g.addConfigChange(g.newConfigChange(p.topic, configs...), "")
	}
	g.addStep(Step{request: produceOne(version, p, encoded), note: b.String()})
	g.readBack(p, 0)
}
