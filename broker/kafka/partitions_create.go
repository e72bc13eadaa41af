package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// createPartitions refuses. Growth has findings that an administrator must accept, and Spring sends this call
// unasked at each deploy that raises the count.
func (h *handlers) createPartitions(q *kmsg.CreatePartitionsRequest, a *kmsg.CreatePartitionsResponse) {
	for _, asked := range q.Topics {
		t, err := h.topics.visible(asked.Topic)
		switch {
		case err != nil:
		case int(asked.Count) <= len(t.Streams):
			err = refuse(invalidPartitions, "the topic has %d partitions already", len(t.Streams))
		case !t.Super:
			err = refuse(policyViolation, "%q is a single stream, and only a super stream can grow", asked.Topic)
		default:
			err = refuse(policyViolation, "an administrator adds partitions with: %s", growCommand(h.client.VHost(), asked.Topic, asked.Count))
		}
		a.Topics = append(a.Topics, kmsg.CreatePartitionsResponseTopic{Topic: asked.Topic, ErrorCode: changeCode(err), ErrorMessage: messageOf(err)})
	}
}

func growCommand(vhost, topic string, partitions int32) string {
	command := fmt.Sprintf("millrace stream grow %s --partitions %d", topic, partitions)
	if vhost != defaultVHost {
		command += " --vhost " + vhost
	}
	return command
}
