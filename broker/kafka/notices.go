package kafka

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/notices"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file has the notices that this port gives to operators. Many of Kafka's clients hide a refusal, or its reason.
// Any goroutine may call the functions here.

// InvalidTopic is the notice about a Kafka client that asks for a name which can't be a topic. Its text is a TopicName.
// A stuck client keeps renewing it, and a single question expires before the alert fires.
var InvalidTopic = notices.Kind{Code: "topic_invalid", Lasts: time.Minute}

// TopicName is the text of the notice InvalidTopic.
type TopicName struct{ VHost, Topic string }

func (n TopicName) String() string { return fmt.Sprintf("%q in %q", n.Topic, n.VHost) }

// reportInvalidTopic gives the notice InvalidTopic.
func reportInvalidTopic(c *broker.Client, topic string) {
	name := TopicName{VHost: c.VHost(), Topic: topic}
	c.Config().Notices.Set(InvalidTopic, notices.Subject{Name: name.String()}, name)
}

// AlterRefused is the notice about a Kafka client whose user lacks catalog.KafkaAlterTag. Its text is a RefusedAlter.
// A client that keeps trying renews it, and a single attempt expires before the alert fires.
var AlterRefused = notices.Kind{Code: "kafka_alter_refused", Lasts: 15 * time.Minute}

// RefusedAlter is the text of the notice AlterRefused. Topic is that of the latest call, or empty.
type RefusedAlter struct{ User, Call, VHost, Topic string }

func (r RefusedAlter) String() string {
	if r.Topic == "" {
		return fmt.Sprintf("%s by %q in %q", r.Call, r.User, r.VHost)
	}
	return fmt.Sprintf("%s by %q on %q in %q", r.Call, r.User, r.Topic, r.VHost)
}

// reportRefusedAlter gives the notice AlterRefused, once for each user, call and virtual host.
func reportRefusedAlter(c *broker.Client, call, topic string) {
	refused := RefusedAlter{User: c.User(), Call: call, VHost: c.VHost()}
	subject := notices.Subject{Name: refused.String()}
	refused.Topic = topic
	c.Config().Notices.Set(AlterRefused, subject, refused)
}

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

// reportRefusedTopic gives the notice TopicRefused, once for each user, call and topic, because each report ends by itself.
func reportRefusedTopic(c *broker.Client, call, topic, reason string, partitions int) {
	refused := RefusedTopic{RefusedAlter: RefusedAlter{User: c.User(), Call: call, VHost: c.VHost(), Topic: topic}, Reason: reason, Partitions: partitions}
	subject := notices.Subject{Name: refused.RefusedAlter.String()}
	c.Config().Notices.Set(TopicRefused, subject, refused)
}

// GroupRefused is the notice about a Kafka client whose user may not use a group. Its text is a RefusedGroup. It
// outlasts the alert's delay, because most clients end at the first refusal, whose code names no permission.
var GroupRefused = notices.Kind{Code: "kafka_group_refused", Lasts: 15 * time.Minute}

// RefusedGroup is the text of the notice GroupRefused.
type RefusedGroup struct {
	User, VHost, Group string
	// NeedsWrite means that a client leads the group, so the groups pattern is not enough.
	NeedsWrite bool
}

func (r RefusedGroup) String() string {
	if r.NeedsWrite {
		return fmt.Sprintf("%q may not write to %q in %q", r.User, catalog.GroupResource(r.Group), r.VHost)
	}
	return fmt.Sprintf("the groups pattern of %q in %q does not match %q", r.User, r.VHost, r.Group)
}

// IsGranted reports whether the user has the missing right by now. A token's rights are not in the catalog.
func (r RefusedGroup) IsGranted(view *catalog.State) bool {
	p, exists := view.Permission(r.VHost, r.User)
	if exists && r.NeedsWrite {
		return p.Allows(catalog.Write, catalog.GroupResource(r.Group))
	}
	return exists && p.AllowsGroup(r.Group)
}

// reportRefusedGroup gives the notice GroupRefused.
func reportRefusedGroup(c *broker.Client, group string, needsWrite bool) {
	refused := RefusedGroup{User: c.User(), VHost: c.VHost(), Group: group, NeedsWrite: needsWrite}
	c.Config().Notices.Set(GroupRefused, notices.Subject{Name: refused.String()}, refused)
}

// StalledInGap is the notice about a client that steps through an offset gap, and ignores the messages after it.
var StalledInGap = notices.Kind{Code: "stalled_in_gap", Lasts: 15 * time.Minute}

// reportStalledInGap gives the notice StalledInGap.
func reportStalledInGap(c *broker.Client, stream *catalog.Stream, requested chunk.Offset) {
	text := fmt.Sprintf("%s reads %q in %q at offset %d", c.Name(), stream.Name, stream.VHost, requested)
	subject := notices.Subject{Stream: uint64(stream.Incarnation)}
	c.Config().Notices.Set(StalledInGap, subject, notices.Text(text))
}
