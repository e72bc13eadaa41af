package kafkadiff

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// useCompactTopic tries records without a key and DeleteRecords under two policies in turn. Kafka compacts nothing
// meanwhile, because all records stay in the active segment.
func (g *generator) useCompactTopic() {
	p := &partitionModel{topic: g.scratchName()}
	policy := func(values ...string) configValue { return config("cleanup.policy", pick(g, values...)) }
	q := g.newTopic(p.topic, 1)
	q.Topics[0].Configs = append(g.someOrdinaryConfigs(), policy("compact", "compact", "compact,delete", "delete,compact"))
	g.add(q)
	g.useAsTable(p)

	change := g.newConfigChange(p.topic, policy("compact", "compact,delete", "delete"), config("retention.ms", "172800000"), config("retention.bytes", "2147483648"))
	g.addConfigChange(change, "")
	g.useAsTable(p)
}

func (g *generator) useAsTable(p *partitionModel) {
	g.readConfigsBack(p.topic)
	for _, note := range []string{"all have keys", "the last has no key"} {
		version := g.versionFrom(kmsg.Produce, batchesSince)
		b := g.batch(version)
		for i := range b.records {
			if r := &b.records[i]; r.Key == nil {
				r.Key = []byte{}
			}
		}
		if note == "the last has no key" {
			b.records[len(b.records)-1].Key = nil
		}
		g.addStep(Step{request: produceOne(version, p, b.encode()), note: note})
	}
	g.readBack(p, 1)
	partition := kmsg.DeleteRecordsRequestTopicPartition{Offset: pick[int64](g, 0, 1, 1, 1000, -3)}
	g.add(&kmsg.DeleteRecordsRequest{Version: g.version(kmsg.DeleteRecords), TimeoutMillis: timeoutMillis, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: p.topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{partition}},
	}})
	g.readBack(p, 0)
}
