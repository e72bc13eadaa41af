package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// reportRefusal tells operators of a call that has not created or changed a topic. The report ends early once the topic has
// that many partitions, unless the number is 0.
func (h *handlers) reportRefusal(call kmsg.Key, topic string, partitions int, err error) {
	switch code := changeCode(err); {
	case err == nil, code == requestTimedOut: // the client tries again
	case code == topicAlreadyExists, code == invalidPartitions && call == kmsg.CreatePartitions: // there was nothing to do
	case errors.Is(err, errLacksTag): // that has a report of its own
	case h.client.Directory().View().CheckSite(h.client.VHost()) != nil: // the report would advise creating the topic on the wrong site
	default:
		reportRefusedTopic(h.client, call.Name(), shorten(topic), shorten(err.Error()), partitions)
	}
}
