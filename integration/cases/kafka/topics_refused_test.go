//go:build cases

package kafka

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/rig"
)

// MirrorMaker waits for a topic that it can't create, and Spring carries on after a refused growth. Neither tells an operator.
func TestRefusals_ofTopicCallsAreReported(t *testing.T) {
	n, c := start(t)
	reported := func() bool { return strings.Contains(n.Run(t, "status", "-o", "json").Out, "kafka_topic_refused") }
	c.create("orders", 1)
	c.want(36, createTopic("orders", 1))
	c.want(37, createPartitions("orders", 1))
	c.want(44, validateGrowth("orders", 2000))
	addUser(t, n, "app")
	permit(t, n, "/", "app", admin.Patterns{Read: ".*"})
	login(t, n, "app").want(29, createTopic("orders", 1))
	same(t, "a report of calls that needed to do nothing", reported(), false)

	c.want(40, createTopic("audit", 1, "remote.storage.enable=true"))
	n.Run(t, "status").Want(0, `CreateTopics by "guest" on "audit" in "/": remote.storage.enable=true is not supported`)
	same(t, "check lag warns", strings.Contains(n.Run(t, "check", "lag").Out, "CreateTopics"), false)
	c.want(40, createTopic("later", 1, "remote.storage.enable=true"))
	c.create("later", 1)
	n.Run(t, "status").Want(0, `CreateTopics by "guest" on "audit"`)
	c.create("audit", 1)
	rig.Eventually(t, "the report ends with the creation", func() bool { return !reported() })

	c.want(44, createPartitions("orders", 2000))
	c.want(40, editConfigs("audit", "remote.storage.enable=true"))
	n.Run(t, "status").Want(0, `CreatePartitions by "guest" on "orders"`, `IncrementalAlterConfigs by "guest" on "audit"`)
}
