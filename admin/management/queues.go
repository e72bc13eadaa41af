package management

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
)

// queues serves streams as queues.
type queues struct{ *backend }

func (q queues) list(r *admin.Request) ([]object, error) {
	streams, err := selectedStreams(r)
	if err != nil {
		return nil, err
	}
	consumers, err := q.consumerCounts(r)
	list := make([]object, len(streams))
	for i, s := range q.Server.Streams.Describe(r, streams) {
		list[i] = q.describe(r.View, streams[i], &s)
		list[i]["consumers"] = consumers[[2]string{s.VHost, s.Name}]
	}
	if err == nil && r.PathValue("stream") != "" {
		var details []object
		details, err = clients(q).consumers(queueConsumer)(r)
		list[0]["consumer_details"] = append([]object{}, details...)
	}
	return list, err
}

// allConsumers includes the consumers that the user may not see.
func (q queues) allConsumers(r *admin.Request) (admin.Across[admin.Consumer], error) {
	everyone := *r
	everyone.SeesAll = true
	return q.Server.Clients.Consumers(&everyone)
}

// consumerCounts counts the consumers of all users, by virtual host and stream.
func (q queues) consumerCounts(r *admin.Request) (map[[2]string]int, error) {
	all, err := q.allConsumers(r)
	counts := map[[2]string]int{}
	for _, c := range all.Items {
		counts[[2]string{c.VHost, c.Stream}]++
	}
	return counts, err
}

func (q queues) describe(view *catalog.State, stream *catalog.Stream, s *admin.Stream) object {
	members := []string{}
	online := []string{}
	for _, replica := range stream.Replicas {
		name := nodeName(view, string(replica.Node))
		members = append(members, name)
		if q.Cluster.Up(replica.Node) {
			online = append(online, name)
		}
	}
	o := resource(definitions.QueueOf(stream).Resource)
	maps.Copy(o, policyFields(view, stream))
	maps.Copy(o, object{
		"node": nodeName(view, cmp.Or(s.Leader, s.Replicas[0])), "members": members, "online": online, "state": "down",
		"exclusive": false,
	})
	if isFromLeader(s) {
		o["leader"] = o["node"]
		o["state"] = "running"
		o["segments"] = s.Segments
		o["message_bytes"] = s.UserBytes()
		o["message_stats"] = object{"publish": s.Published()}
		maps.Copy(o, messageCounts(*s))
	}
	if stream.Restoring() {
		o["state"] = "down" // it refuses clients
	}
	if 2*len(online) <= len(members) && len(online) > 0 {
		o["state"] = "minority"
	}
	return o
}

// isFromLeader reports whether the stats are the leader's. A follower's may lag.
func isFromLeader(s *admin.Stream) bool { return s.Leader != "" && s.StatsOf == s.Leader }

// messageCounts sums the messages of streams. It is empty if one count is unknown.
func messageCounts(streams ...admin.Stream) object {
	var sum uint64
	for i := range streams {
		if !isFromLeader(&streams[i]) {
			return object{}
		}
		sum += streams[i].Messages
	}
	return object{"messages": sum, "messages_ready": sum, "messages_unacknowledged": 0}
}

func (q queues) declare(r *admin.Request) (any, error) {
	rules := q.rules(r)
	name := r.PathValue("stream")
	var body definitions.Queue
	if err := cmp.Or(rules.RequireNew(name), r.ReadLenientJSON(&body, admin.BodyBytesMax)); err != nil {
		return nil, err
	}
	body.Name = name
	arguments, exists, err := rules.DeclareStream(body.Declaration())
	if err != nil || exists {
		return nil, err
	}
	err = q.Cluster.CreateStream(r.Context(), cluster.CreateStream{VHost: rules.VHost, Name: name, Arguments: arguments, Creator: r.User})
	return declared(err, catalog.ErrStreamExists)
}

func (q queues) delete(r *admin.Request) (any, error) {
	stream, err := q.rules(r).DeleteStream(r.PathValue("stream"))
	if err != nil {
		return nil, err
	}
	if err := q.checkConditions(r, stream); err != nil {
		return nil, err
	}
	if err := r.CheckDeletion(stream); err != nil {
		return nil, err
	}
	return nil, q.Cluster.DeleteStream(r.Context(), stream.VHost, stream.Name, cluster.Undoable)
}

// hasCondition reports whether a DELETE has a condition. Every value but "false" counts,
// because a misspelled "true" must not delete more.
func hasCondition(r *admin.Request, name string) bool {
	return r.URL.Query().Has(name) && !strings.EqualFold(r.Query(name), "false")
}

// checkConditions returns an error unless the conditions of a DELETE are known to hold.
func (q queues) checkConditions(r *admin.Request, stream *catalog.Stream) error {
	if hasCondition(r, "if-empty") {
		if s := q.Server.Streams.Describe(r, []*catalog.Stream{stream})[0]; !isFromLeader(&s) || s.Messages > 0 {
			return fmt.Errorf("%w: stream %q is not known to be empty", catalog.ErrBadArgument, stream.Name)
		}
	}
	if !hasCondition(r, "if-unused") {
		return nil
	}
	all, err := q.allConsumers(r)
	switch {
	case slices.ContainsFunc(all.Items, func(c admin.Consumer) bool { return c.VHost == stream.VHost && c.Stream == stream.Name }):
		return fmt.Errorf("%w: stream %q has consumers", catalog.ErrBadArgument, stream.Name)
	case len(all.Unknown) > 0:
		return fmt.Errorf("%w: stream %q may have consumers on a node that does not answer", catalog.ErrBadArgument, stream.Name)
	}
	return err
}
