package clients

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/millrace/millrace/integration/rig"
)

// startUI gives a cluster the topics orders and refunds, and a group that has read ten records of each partition.
func startUI(c managedCluster, p program, user string) (ui *process, orders managedTopic) {
	orders = managedTopic{name: "orders", partitions: 2, configs: map[string]string{"retention.ms": "86400000", "segment.ms": "3600000"}}
	refunds := managedTopic{name: "refunds", partitions: 1}
	for _, topic := range []managedTopic{orders, refunds} {
		c.create(topic)
		c.fill(topic, 0)
	}
	c.commit("billing", 10, orders, refunds)
	ui = p.start(c.t, "the UI", c.env(user)...)
	ui.expect("brokers=3 delete.topic.enable=true acls=false")
	return ui, orders
}

// awaitRow refreshes a page until it matches, because sizes are cached.
func awaitRow(ui *process, page, pattern string) {
	ui.t.Helper()
	rig.Retry(ui.t, hangs, func() error {
		if got := ui.ask(page); !regexp.MustCompile("^" + pattern + "$").MatchString(got) {
			return fmt.Errorf("%s shows %q, want %q", page, got, pattern)
		}
		return nil
	})
}

func TestKafkaUI(t *testing.T) {
	p := installReplay(t, "kafka-ui")
	onKafkaAndMillrace(t, func(t *testing.T, c managedCluster) {
		ui, orders := startUI(c, p, taggedUser)
		awaitRow(ui, "topic orders", `partitions=2 messages=100 replicas=6 bytes=[1-9]\d{3,4}`)
		ui.wantAnswer("group billing", "state=Empty lag=120")
		wantParts(t, ui.ask("settings orders"), "retention.ms=86400000", "cleanup.policy=delete", "max.message.bytes=")
		ui.wantAnswer("delete-offsets billing refunds", "done")
		c.wantCommits("billing", 10, 10)

		orders = orders.with(2, "retention.ms", "604800000", "segment.ms", "", "cleanup.policy", "delete", "retention.bytes", "-1", "min.insync.replicas", "1")
		ui.wantAnswer("edit orders "+orders.configList(), "done")
		c.wantTopic(orders)
		ui.wantAnswer("grow orders 3", "done")
		orders = orders.with(3)
		c.wantTopic(orders)
		c.fill(orders, 2)
		c.wantRecords("orders", 0, 0, 0)

		ui.wantAnswer("clone orders copy", "done")
		awaitRow(ui, "topic copy", `partitions=3 messages=0 replicas=9 bytes=\d+`)
		ui.wantAnswer("settings copy", ui.ask("settings orders"))
		ui.wantAnswer("delete-topic copy", "done")
		c.wantNoTopic("copy")

		ui.wantAnswer("clear orders", "done")
		awaitRow(ui, "topic orders", `partitions=3 messages=0 replicas=9 bytes=\d+`)
		c.wantRecords("refunds", 0)

		ui.wantAnswer("reset billing orders", "done")
		c.wantCommits("billing", filled, filled, filled)
		ui.wantAnswer("delete-group billing", "done")
		c.wantCommits("billing")
		ui.wantAnswer("group billing", "null")
		wantParts(t, ui.ask("delete-group billing"), "GroupIdNotFoundException")
	})
}

func TestKafkaUI_withoutTheTag(t *testing.T) {
	p := installReplay(t, "kafka-ui")
	c := manageMillrace(t)
	ui, orders := startUI(c, p, untaggedUser)
	for _, button := range []struct{ line, refusal string }{
		{"edit orders retention.ms=1000", "kafka-alter"},
		{"grow orders 3", "kafka-alter"},
		{"clear orders", "TopicAuthorizationException"}, // the answers of these three calls have no room for a reason
		{"delete-offsets billing orders", "GroupAuthorizationException"},
		{"delete-group billing", "GroupAuthorizationException"},
	} {
		wantParts(t, ui.ask(button.line), button.refusal)
	}
	awaitRow(ui, "topic orders", `partitions=2 messages=100 replicas=6 bytes=[1-9]\d{3,4}`)
	c.wantTopic(orders)
	c.wantRecords("orders", 0, 0)
	c.wantCommits("billing", 10, 10, 10)
}
