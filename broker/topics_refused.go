package broker

import (
	"fmt"

	"github.com/millrace/millrace/internal/notices"
)

// TopicRefused is the notice about a Kafka client that could not create or change a topic. Its text is a RefusedTopic.
// Few clients say so: MirrorMaker waits for the topic and copies no other, and Spring carries on without the change.
var TopicRefused = notices.Kind{Code: "kafka_topic_refused", Lasts: AlterRefused.Lasts}

// RefusedTopic is the text of the notice TopicRefused. It describes the latest such call about the topic.
type RefusedTopic struct {
	RefusedAlter
	Reason string
	// Partitions, unless it is 0, ends the report once the topic has that many.
	Partitions int
}

func (r RefusedTopic) String() string { return fmt.Sprintf("%s: %s", r.RefusedAlter, r.Reason) }

// ReportRefusedTopic gives the notice TopicRefused, once for each user, call and topic, because each report ends by itself.
// Any goroutine may call it.
func (c *Client) ReportRefusedTopic(call, topic, reason string, partitions int) {
	refused := RefusedTopic{RefusedAlter: RefusedAlter{User: c.access.user(), Call: call, VHost: c.VHost(), Topic: topic}, Reason: reason, Partitions: partitions}
	subject := notices.Subject{Name: refused.RefusedAlter.String()}
	c.config.Notices.Report(TopicRefused, subject, func(fmt.Stringer) fmt.Stringer { return refused })
}
