package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
)

var (
	errBrokerConfigs    = refuse(policyViolation, "a broker's configs are read-only: change the node's settings")
	errRepeatedResource = refuse(invalidRequest, "a request may name each resource only once")
)

// alteration is the part of a request that is about one resource.
type alteration struct {
	resource
	configEdits
}

// alterConfigs replaces all configs of a topic, so a limit that the request omits is lifted.
func (h *handlers) alterConfigs(q *kmsg.AlterConfigsRequest, a *kmsg.AlterConfigsResponse) {
	list := make([]alteration, len(q.Resources))
	for i, r := range q.Resources {
		list[i].resource = resource{kind: r.ResourceType, name: r.ResourceName}
		list[i].replaceAll = true
		for _, c := range r.Configs {
			list[i].edits = append(list[i].edits, configEdit{name: c.Name, op: kmsg.IncrementalAlterConfigOpSet, value: c.Value})
		}
	}
	for i, err := range h.alterAll(kmsg.AlterConfigs, list, q.ValidateOnly) {
		a.Resources = append(a.Resources, kmsg.AlterConfigsResponseResource{
			ResourceType: list[i].kind, ResourceName: list[i].name, ErrorCode: changeCode(err), ErrorMessage: messageOf(err),
		})
	}
}

func (h *handlers) incrementalAlterConfigs(q *kmsg.IncrementalAlterConfigsRequest, a *kmsg.IncrementalAlterConfigsResponse) {
	list := make([]alteration, len(q.Resources))
	for i, r := range q.Resources {
		list[i].resource = resource{kind: r.ResourceType, name: r.ResourceName}
		for _, c := range r.Configs {
			list[i].edits = append(list[i].edits, configEdit{name: c.Name, op: c.Op, value: c.Value})
		}
	}
	for i, err := range h.alterAll(kmsg.IncrementalAlterConfigs, list, q.ValidateOnly) {
		a.Resources = append(a.Resources, kmsg.IncrementalAlterConfigsResponseResource{
			ResourceType: list[i].kind, ResourceName: list[i].name, ErrorCode: changeCode(err), ErrorMessage: messageOf(err),
		})
	}
}

// alterAll returns an error or nil for each alteration.
func (h *handlers) alterAll(call kmsg.Key, list []alteration, validateOnly bool) []error {
	named := map[resource]int{}
	for _, x := range list {
		named[x.resource]++
	}
	catchUp := sync.OnceValue(h.client.CatchUp)
	results := make([]error, len(list))
	for i, x := range list {
		switch malformed := x.checkForm(); {
		case named[x.resource] > 1:
			results[i] = errRepeatedResource
		case malformed != nil:
			results[i] = malformed
		case x.kind == kmsg.ConfigResourceTypeBroker, x.kind == kmsg.ConfigResourceTypeBrokerLogger:
			results[i] = errBrokerConfigs
		case x.kind != kmsg.ConfigResourceTypeTopic:
			results[i] = errResource
		default:
			results[i] = h.alterTopic(call, x, validateOnly, catchUp)
			if !validateOnly {
				h.reportRefusal(call, x.name, 0, results[i])
			}
		}
	}
	return results
}

// alterTopic begins again if somebody else has changed the topic meanwhile, so neither change undoes the other.
func (h *handlers) alterTopic(call kmsg.Key, x alteration, validateOnly bool, catchUp func() error) error {
	ctx, cancel := h.client.RequestContext()
	defer cancel()
	for ; ctx.Err() == nil; catchUp = h.client.CatchUp {
		if err := catchUp(); err != nil {
			return err
		}
		t, err := h.toAlter(call, x.name)
		if err != nil {
			return err
		}
		changes, err := planConfigs(h.client.Directory().View(), t.streams, x.configEdits)
		for _, c := range changes {
			err = cmp.Or(err, h.checkNewCleanup(c.From, c.To))
		}
		if err != nil || changes == nil {
			return err
		}
		command := &catalog.SetKafkaConfigs{VHost: h.client.VHost(), Topic: x.name, Changes: changes, ConfigsFirst: t.streams[0].ConfigsFirst}
		if validateOnly {
			_, result, _ := h.client.Directory().View().Do(catalog.Command{Body: command})
			err = result.Err()
		} else {
			err = h.client.Directory().Change(ctx, command)
		}
		if errors.Is(err, catalog.ErrUnsafe) {
			return refuse(policyViolation, "%v", err)
		}
		if !errors.Is(err, catalog.ErrStaleVersion) {
			return err
		}
	}
	return context.Cause(ctx)
}

// planConfigs returns nil if the edits change nothing. MirrorMaker and Strimzi repeat such requests every few minutes.
//
// Partitions may differ, if another port has declared them. Each then keeps the configs that the edits don't name.
func planConfigs(view *catalog.State, streams []*catalog.Stream, edits configEdits) (changes []catalog.KafkaConfigsChange, _ error) {
	type start struct {
		configs   catalog.KafkaConfigs
		arguments catalog.Arguments
		limits    catalog.Retention
		policies  [2]catalog.Rule
		cleaned   bool
	}
	replicas := min(streams[0].WantedCopies(), max(view.StayingNodes(), 1))
	limits, err := limitsNamedBy(edits, streams)
	if err != nil {
		return nil, err
	}
	indexes := map[start]int{}
	for _, s := range streams {
		key := start{configs: s.Kafka, arguments: s.AsDeclared(), limits: s.Retention(), policies: [2]catalog.Rule{s.Policy, s.OperatorPolicy}, cleaned: s.Cleaned()}
		at, known := indexes[key]
		if !known {
			to, err := limits.spare(s, edits).appliedTo(s, replicas)
			if err != nil {
				return nil, err
			}
			at = len(changes)
			indexes[key] = at
			changes = append(changes, catalog.KafkaConfigsChange{From: s.Kafka, To: to, Cleaning: view.Cleans(to)})
		}
		changes[at].Streams = append(changes[at].Streams, s.Incarnation)
		if s.DefaultCompression != "" && edits.setsCompression() {
			changes[at].EndsDefaultCompression = true
		}
		after := changes[at].AppliedTo(s)
		if err := cmp.Or(checkCleaning(view, s.Kafka, after), checkKeepsRecords(s, after), limits.checkUncoversNoLimit(streams[0], s, after), limits.checkInForce(s, after)); err != nil {
			return nil, err
		}
		if err := cmp.Or(checkCaps(view, view.TopicName(s), s, after), checkCompressionInForce(s, changes[at].To)); err != nil {
			return nil, err
		}
	}
	if !slices.ContainsFunc(changes, func(c catalog.KafkaConfigsChange) bool { return c.From != c.To || c.EndsDefaultCompression }) {
		return nil, nil
	}
	return changes, nil
}
