package kafka

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

// An id is a hash of the name, so it can't tell a recreated topic from the one that the client means. The code is not that
// of an unknown id, which tools take for "already deleted".
var errDeletesByID = refuse(invalidRequest, "Millrace deletes a topic only by its name")

func (h *handlers) deleteTopics(q *kmsg.DeleteTopicsRequest, a *kmsg.DeleteTopicsResponse) {
	catchUp := sync.OnceValue(h.client.CatchUp)
	for _, name := range q.TopicNames { // until version 5
		q.Topics = append(q.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	for _, t := range q.Topics {
		err := errDeletesByID
		if t.Topic != nil && t.TopicID == noTopicID {
			err = h.deleteTopic(*t.Topic, catchUp)
			h.sendAwayAfter(*t.Topic, err)
		}
		answer := kmsg.DeleteTopicsResponseTopic{Topic: t.Topic, TopicID: t.TopicID, ErrorCode: changeCode(err), ErrorMessage: messageOf(err)}
		if err == nil {
			answer.TopicID = topicID(*t.Topic)
		}
		a.Topics = append(a.Topics, answer)
	}
}

// deleteTopic needs the same permissions as the stream port. An operator can undelete the topic.
func (h *handlers) deleteTopic(name string, catchUp func() error) error {
	const forGood = false
	c := h.client
	if !c.May(catalog.Configure, name) {
		return h.topics.deny("configure", name)
	}
	if err := catchUp(); err != nil { // the checks below need all partitions
		return err
	}
	t, err := h.topics.toDelete(name)
	if err != nil {
		return err
	}
	ctx, cancel := c.RequestContext()
	defer cancel()
	if t.Super {
		return c.Directory().DeleteSuperStream(ctx, c.VHost(), name, forGood)
	}
	return c.Directory().DeleteStream(ctx, c.VHost(), name, forGood)
}

// toDelete finds a topic that has all its streams to itself, and whose partitions the user owns. The caller has checked
// the configure permission on the name.
func (ts *topics) toDelete(name string) (topic, error) {
	c := ts.client
	t, err := ts.find(name)
	switch {
	case err != nil:
		return t, err
	case t.Super && !c.MayOwn(name, t.Streams):
		return t, ts.denyOwning(name)
	case t.Super && slices.ContainsFunc(t.Streams, func(stream string) bool { return !isOwnPartition(name, stream) }):
		return t, refuse(invalidTopic, "%q binds streams that are topics of their own, and deleting or changing it would affect those too", name)
	case !t.Super && isPartition(c.Directory().View(), c.VHost(), name):
		return t, refuse(invalidTopic, "%q is a partition: delete or change its whole topic", name)
	}
	return t, nil
}

func isPartition(view *catalog.State, vhost, stream string) bool {
	for x := range view.SuperStreamsOf(vhost) {
		if isOwnPartition(x.Name, stream) && slices.Contains(x.Streams(), stream) {
			return true
		}
	}
	return false
}
