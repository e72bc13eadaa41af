package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
)

// This file finds the stream and AMQP clients that a change from the Kafka port would harm.

const otherClientsPath = "/peer/other-clients"

// streamClient says that a stream or AMQP client publishes to a stream or consumes it.
type streamClient struct {
	Stream       string `json:"stream"`
	ConsumerName []byte `json:"consumer_name,omitempty"` // may not be UTF-8
}

// otherClientsRoute is for peers only. It lists the distinct streamClients that this node has in a virtual host.
func otherClientsRoute(b *broker.Broker) Route {
	return NewRoute("POST", otherClientsPath, Administrator, withBody(func(_ *Request, vhost string) (any, error) {
		distinct := map[[2]string]bool{} // stream and consumer name
		for _, conn := range b.Connections() {
			if conn.VHost != vhost || conn.Protocol == broker.ProtocolKafka {
				continue
			}
			for _, p := range conn.Publishers {
				distinct[[2]string{p.Stream, ""}] = true
			}
			for _, c := range conn.Consumers {
				distinct[[2]string{c.Stream, cmp.Or(c.Properties["name"], c.ConsumerName)}] = true
			}
		}
		list := []streamClient{}
		for c := range distinct {
			list = append(list, streamClient{Stream: c[0], ConsumerName: []byte(c[1])})
		}
		return list, nil
	}))
}

// otherClients returns those that match. A node learns late that a client has just stopped, so it looks a second time
// before it reports any, as `tracking delete` does.
func (k *KafkaCalls) otherClients(ctx context.Context, vhost string, match func(streamClient) bool) ([]streamClient, error) {
	find := func() ([]streamClient, error) {
		all, err := k.listOtherClients(ctx, vhost)
		return slices.DeleteFunc(all, func(c streamClient) bool { return !match(c) }), err
	}
	if found, err := find(); len(found) == 0 || !wait.Sleep(ctx, disconnectWait) {
		return found, err
	}
	return find()
}

// listOtherClients leaves out the nodes that are down, because those serve no client. It includes the single active
// consumers that the catalog still lists, which also keep a Kafka client from committing.
func (k *KafkaCalls) listOtherClients(ctx context.Context, vhost string) (all []streamClient, _ error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	for _, part := range inParallel(k.peers.running(k.view()), func(node string) ([]streamClient, error) {
		return Post[[]streamClient](ctx, k.peers, node, otherClientsPath, "", vhost)
	}) {
		if part.err != nil {
			return nil, part.err
		}
		all = append(all, part.value...)
	}
	for g := range k.view().Groups() {
		if g.VHost == vhost && slices.ContainsFunc(g.Members, func(m catalog.Member) bool { return !m.Kafka }) {
			all = append(all, streamClient{Stream: g.Stream, ConsumerName: []byte(g.Name)})
		}
	}
	return all, nil
}

// Connected returns, for each of the names, the streams that a stream or AMQP consumer reads under it. The streams
// must belong to one virtual host.
func (k *KafkaCalls) Connected(ctx context.Context, streams []*catalog.Stream, names []string) (map[string][]string, error) {
	if len(streams) == 0 {
		return nil, nil
	}
	isStream := setOf(namesOfStreams(streams))
	isName := setOf(names)
	found, err := k.otherClients(ctx, streams[0].VHost, func(c streamClient) bool { return isStream[c.Stream] && isName[string(c.ConsumerName)] })
	byName := map[string][]string{}
	for _, c := range found {
		byName[string(c.ConsumerName)] = append(byName[string(c.ConsumerName)], c.Stream)
	}
	return byName, err
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}
