package broker

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/internal/notices"
)

// InvalidTopic is the notice about a Kafka client that asks for a name which can't be a topic. Its text is a TopicName.
// A stuck client keeps renewing it, and a single question expires before the alert fires.
var InvalidTopic = notices.Kind{Code: "topic_invalid", Lasts: time.Minute}

// TopicName is the text of the notice InvalidTopic.
type TopicName struct{ VHost, Topic string }

func (n TopicName) String() string { return fmt.Sprintf("%q in %q", n.Topic, n.VHost) }

// ReportInvalidTopic gives the notice InvalidTopic. Any goroutine may call it.
func (c *Client) ReportInvalidTopic(topic string) {
	name := TopicName{VHost: c.VHost(), Topic: topic}
	c.config.Notices.Report(InvalidTopic, notices.Subject{Name: name.String()}, func(fmt.Stringer) fmt.Stringer { return name })
}
