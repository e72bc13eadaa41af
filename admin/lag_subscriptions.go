package admin

import (
	"context"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/stream"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

const (
	subscribersPath = "/peer/subscribers"
	// subscribersTimeout bounds the wait for other nodes, and for this node's disk.
	subscribersTimeout = 300 * time.Millisecond
	// subscribersMax bounds the names that count for a stream, because each may add series.
	subscribersMax = tracking.OffsetsMaxDefault
)

// Subscribers collects the positions of the named subscriptions to the streams that this node leads, from
// all nodes. Lag needs them where a stored offset tells too little: a filter skips chunks that its client
// never sees, and a consumer may hang before its first store.
type Subscribers struct {
	broker     *broker.Broker
	streamPort *stream.Port
	peers      *Peers
	local      *LocalReplicas

	recent   sharedValue[map[chunk.Incarnation]Positions]
	rounds   backgroundValue[map[chunk.Incarnation]Positions] // runs one collect at a time
	last     map[string][]subscriber                          // each node's answer, which stands in while it is late
	filtered atomic.Bool
}

// Positions has the first unprocessed offset of a stream's subscriptions, by name. It must not be changed.
type Positions map[string]chunk.Offset

// subscriber is a broker.Position between nodes.
type subscriber struct {
	Stream       chunk.Incarnation `json:"stream"`
	ConsumerName []byte            `json:"reference"` // may not be UTF-8
	Done         chunk.Offset      `json:"done"`
	Scan         tracking.Scan     `json:"scan,omitzero"`
}

// route is for peers only. It lists this node's subscriptions to the streams of ?leader=.
func (s *Subscribers) route() Route {
	return NewRoute("GET", subscribersPath, Monitor, func(r *Request) (any, error) {
		list := []subscriber{}
		leader := r.Query("leader")
		for _, conn := range s.broker.Connections() {
			for _, c := range conn.Consumers {
				stream, ok := r.View.Stream(conn.VHost, c.Stream)
				if ok && string(stream.Leader.Node) == leader && c.ConsumerName != "" && c.Position != nil {
					list = append(list, subscriber{Stream: stream.Incarnation, ConsumerName: []byte(c.ConsumerName), Done: c.Position.Done, Scan: c.Position.Scan})
				}
			}
		}
		for _, ended := range s.streamPort.TakeEndedScans(leader) {
			list = append(list, subscriber{Stream: ended.Stream, ConsumerName: []byte(ended.ConsumerName), Done: ended.Scan.To, Scan: ended.Scan})
		}
		return list, nil
	})
}

// Refresh passes the filters' scans to the replicas, and returns the positions. Both may be a second old.
func (s *Subscribers) Refresh(view *catalog.State) map[chunk.Incarnation]Positions {
	s.recent.refresh(func() map[chunk.Incarnation]Positions {
		return s.rounds.get(subscribersTimeout*4/3, func() map[chunk.Incarnation]Positions { return s.collect(view) })
	})
	return s.recent.newest()
}

// Filtered reports whether the last Refresh has found a scan.
func (s *Subscribers) Filtered() bool { return s.filtered.Load() }

func (s *Subscribers) collect(view *catalog.State) map[chunk.Incarnation]Positions {
	all := map[chunk.Incarnation]Positions{}
	filtered := false
	for stream, named := range slowestByName(s.ask(view)) {
		all[stream] = Positions{}
		scans := map[string]tracking.Scan{}
		for name, sub := range named {
			all[stream][name] = sub.Done
			if sub.Scan.To > 0 {
				scans[name] = sub.Scan
			}
		}
		if replica, ok := s.local.Running.Replica(stream); ok {
			replica.NoteScans(scans, all[stream])
			filtered = filtered || len(scans) > 0
		}
	}
	s.filtered.Store(filtered)
	return all
}

// ask joins the answers of all nodes. Those that are down, or don't know the call, add nothing.
func (s *Subscribers) ask(view *catalog.State) (all []subscriber) {
	ctx, cancel := context.WithTimeout(context.Background(), subscribersTimeout)
	defer cancel()
	request := &PeerRequest{Method: http.MethodGet, Target: subscribersPath + "?leader=" + url.QueryEscape(s.peers.self)}
	answers := map[string][]subscriber{}
	for _, part := range askRunning(s.peers, s.peers.members(view), func(node string) ([]subscriber, error) {
		return Ask[[]subscriber](ctx, s.peers, node, request)
	}) {
		if part.err != nil && ctx.Err() != nil && s.peers.checkUp(part.node) == nil {
			part.value = s.last[part.node]
		}
		answers[part.node] = part.value
		all = append(all, part.value...)
	}
	s.last = answers
	return all
}

// slowestByName merges the subscriptions that share a name. Only what all of them have skipped counts as scanned.
func slowestByName(list []subscriber) map[chunk.Incarnation]map[string]subscriber {
	streams := map[chunk.Incarnation]map[string]subscriber{}
	for _, sub := range list {
		if streams[sub.Stream] == nil {
			streams[sub.Stream] = map[string]subscriber{}
		}
		named := streams[sub.Stream]
		if other, ok := named[string(sub.ConsumerName)]; ok {
			sub.Done = min(sub.Done, other.Done)
			sub.Scan = tracking.Scan{From: max(sub.Scan.From, other.Scan.From), To: min(sub.Scan.To, other.Scan.To)}
		} else if len(named) == subscribersMax {
			continue
		}
		named[string(sub.ConsumerName)] = sub
	}
	return streams
}
