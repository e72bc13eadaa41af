package management

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/segstore/chunk"
)

// counts serves the calls that read a stream's stats from its leader.
type counts struct{ queues }

func (c counts) routes() []admin.Route {
	return slices.Concat(
		get(admin.Tenant, c.counted(many(c.list)), "queues", "queues/{vhost}"),
		get(admin.Tenant, c.counted(many(c.detailed)), "queues/detailed"),
		get(admin.Tenant, c.counted(one(c.list)), "queues/{vhost}/{stream}"),
		get(admin.Tenant, c.tracking, "stream/{vhost}/{stream}/tracking"),
	)
}

const deliveriesPath = "/management/deliveries"

// A streamCount is one node's part of a stream's traffic.
type streamCount struct {
	Stream      chunk.Incarnation `json:"stream"`
	Messages    uint64            `json:"messages"` // delivered
	PublishRate float64           `json:"publish_rate,omitempty"`
	DeliverRate float64           `json:"deliver_rate,omitempty"`
}

// deliveries returns the counts of the nodes that answer.
func (c counts) deliveries(r *admin.Request) (admin.Across[streamCount], error) {
	var own []streamCount
	sample := c.rates.latest.Load()
	for stream, messages := range c.Broker.Delivered() {
		own = append(own, streamCount{Stream: stream, Messages: messages, DeliverRate: sample.deliverRates[stream]})
	}
	for stream, rate := range sample.published {
		if s, ok := r.View.Incarnation(stream); ok && rate.PerSecond > 0 && string(s.Leader.Node) == c.Config.NodeName {
			own = append(own, streamCount{Stream: stream, PublishRate: rate.PerSecond})
		}
	}
	return admin.AskAll(c.Server.Peers, r, deliveriesPath, own)
}

// list adds the deliveries and rates of all nodes to the queues.
func (c counts) list(r *admin.Request) ([]object, error) {
	list, err := c.queues.list(r)
	if err != nil || r.Query("disable_stats") == "true" {
		return list, err
	}
	all, err := c.deliveries(r)
	sums := map[[2]any]streamCount{}
	for _, count := range all.Items {
		if s, ok := r.View.Incarnation(count.Stream); ok {
			sum := sums[[2]any{s.VHost, s.Name}]
			sum.Messages += count.Messages
			sum.PublishRate = max(sum.PublishRate, count.PublishRate) // two nodes may report it while the leader moves
			sum.DeliverRate += count.DeliverRate
			sums[[2]any{s.VHost, s.Name}] = sum
		}
	}
	for _, queue := range list {
		if stats, ok := queue["message_stats"].(object); ok {
			sum := sums[[2]any{queue["vhost"], queue["name"]}]
			stats["publish_details"] = object{"rate": sum.PublishRate}
			for _, name := range []string{"deliver", "deliver_get"} {
				stats[name] = sum.Messages
				stats[name+"_details"] = object{"rate": sum.DeliverRate}
			}
		}
	}
	return list, err
}

// detailed lists all streams. If the user has a virtual host called "detailed", the path means that one.
func (c counts) detailed(r *admin.Request) ([]object, error) {
	if _, err := r.VHost("detailed"); err == nil {
		r.SetPathValue("vhost", "detailed")
	}
	return c.list(r)
}

// A call waits countWait for the leader of a stream that was just created or moved.
const (
	countWait  = time.Second
	countPause = 100 * time.Millisecond
)

// counted wraps a handler so that a call for named streams is retried, and in the end fails, while a message count is
// unknown. The autoscaler KEDA makes such calls, and would take a missing count for 0. A call with ?columns= gets
// whatever is known.
func (c counts) counted(handle admin.Handler) admin.Handler {
	return func(r *admin.Request) (any, error) {
		named := r.PathValue("stream") != "" || r.Query("page") != "" && r.Query("name") != ""
		if !named || r.Query("columns") != "" || r.Query("disable_stats") == "true" {
			return handle(r)
		}
		for end := time.Now().Add(countWait); ; r.View = c.Cluster.View() {
			answer, err := handle(r)
			if err != nil {
				return nil, err
			}
			if err := requireCounts(answer.(object)); err == nil || time.Now().After(end) {
				return answer, err
			}
			time.Sleep(countPause)
		}
	}
}

// requireCounts takes one queue, or a page of them.
func requireCounts(answer object) error {
	items, paged := answer["items"].([]object)
	if !paged {
		items = []object{answer}
	}
	for _, queue := range items {
		if queue["messages"] == nil {
			return fmt.Errorf("%w: no leader of stream %q answers", errNotCounted, queue["name"])
		}
	}
	return nil
}

// tracking lists stored offsets and the last publishing ids, or with ?type= one of the two.
func (c counts) tracking(r *admin.Request) (any, error) {
	stream, err := r.Stream()
	if err != nil {
		return nil, err
	}
	references, err := c.Server.Streams.TrackingEntries(r, stream)
	values := map[string]object{admin.KindOffset: {}, admin.KindWriter: {}}
	for _, reference := range references {
		if reference.State != admin.StateUnstored {
			values[reference.Kind][reference.Name] = reference.Value
		}
	}
	answer := object{"offsets": values[admin.KindOffset], "writers": values[admin.KindWriter]}
	switch r.Query("type") {
	case admin.KindOffset:
		delete(answer, "writers")
	case admin.KindWriter:
		delete(answer, "offsets")
	}
	return answer, err
}
