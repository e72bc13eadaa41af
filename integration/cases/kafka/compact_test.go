//go:build cases

package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	compact       = "cleanup.policy=compact"
	compactDelete = "cleanup.policy=compact,delete"
)

func TestCompact_needsTheSetting(t *testing.T) {
	n, c := start(t, "--kafka-compact-topics=refuse")
	c.create("orders", 1)
	for _, policy := range []string{compact, compactDelete} {
		for _, message := range []*string{
			c.want(40, createTopic("table", 1, policy)).(*kmsg.CreateTopicsResponse).Topics[0].ErrorMessage,
			c.want(40, alterConfigs("orders", policy)).(*kmsg.AlterConfigsResponse).Resources[0].ErrorMessage,
		} {
			says(t, message, "kafka.compact_topics")
			says(t, message, "no space is reclaimed")
		}
	}
	c.want(40, editConfigs("orders", "cleanup.policy+=compact"))
	same(t, "the topics", c.topics(), "orders")
	same(t, "the configs", c.declared("orders"), "")
	awaitLog(t, n, "kafka.compact_topics", "table")
}

// Connect and Kafka Streams read their topics' configs back, and refuse to start if those differ.
func TestCompact_remembersTheLimitsThatItDoesNotApply(t *testing.T) {
	n, c := start(t)
	const limits = " retention.bytes=5000 retention.ms=60000"
	inForce := func() string {
		arguments := describe(t, n, "table-1").Arguments
		return arguments["max-length-bytes"] + "/" + arguments["max-age"]
	}
	c.create("table", 2, compact, "retention.bytes=5000", "retention.ms=60000")
	for _, row := range []struct{ edit, declared, inForce string }{
		{compact, compact + limits, "/"},
		{"cleanup.policy+=delete", compactDelete + limits, "/60s"},
		{"retention.bytes=7000", compactDelete + " retention.bytes=7000 retention.ms=60000", "/60s"},
		{"cleanup.policy-=delete", compact + " retention.bytes=7000 retention.ms=60000", "/"},
		{"retention.ms=1000", compact + " retention.bytes=7000 retention.ms=1000", "/"},
		{"cleanup.policy", "retention.bytes=7000 retention.ms=1000", "7000/1s"},
		{compact, compact + " retention.bytes=7000 retention.ms=1000", "/"},
	} {
		c.want(0, editConfigs("table", row.edit))
		same(t, "the configs after "+row.edit, c.declared("table"), row.declared)
		same(t, "the limits after "+row.edit, inForce(), row.inForce)
	}
	c.want(40, editConfigs("table", "max.compaction.lag.ms=60000"))

	c.create("limited", 2)
	run(t, n, "stream retention limited-1 --set max-age=1h")
	says(t, c.want(44, alterConfigs("limited", compact)).(*kmsg.AlterConfigsResponse).Resources[0].ErrorMessage, "max-age 1h set on the stream")
	run(t, n, "stream retention limited-1 --set max-age=default")
	c.want(0, alterConfigs("limited", compact))
}
