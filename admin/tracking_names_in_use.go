package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/stream"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

const (
	usagePath = "/peer/names-in-use"
	// usagePause follows each round of polls, because a round visits every connection of the cluster.
	usagePause = 50 * time.Millisecond
	// usageStreamsMax bounds the streams of one request.
	usageStreamsMax = 1000
)

// usedName is a consumer name that a node's connections use.
type usedName struct {
	Stream chunk.Incarnation `json:"stream"`
	Name   []byte            `json:"name"` // may not be UTF-8
	Use    tracking.Use      `json:"use"`
	// ResumedAt takes the place of an unknown name; see tracking.UnnamedStartOffsets.
	ResumedAt chunk.Offset `json:"resumed_at,omitempty"`
}

// usageRoute is for peers only. It lists the names that this node's connections use in the given streams.
func usageRoute(b *broker.Broker, port *stream.Port) Route {
	return NewRoute("POST", usagePath, Administrator, func(r *Request) (any, error) {
		var streams []chunk.Incarnation
		if err := r.ReadJSON(&streams); err != nil {
			return nil, err
		}
		list := []usedName{}
		resumed := port.ResumedWithoutName() // first, because a store turns such a start into a name
		for stream, uses := range b.NamesInUse(streams) {
			for _, start := range resumed[stream] {
				list = append(list, usedName{Stream: stream, ResumedAt: start})
			}
			for name, use := range uses {
				list = append(list, usedName{Stream: stream, Name: []byte(name), Use: use})
			}
		}
		return list, nil
	})
}

// namesInUse asks all nodes. If one gives no answer, it returns the others' names and an errUsageUnknown.
func (p *Peers) namesInUse(ctx context.Context, view *catalog.State, streams ...chunk.Incarnation) (_ map[chunk.Incarnation]*replication.Usage, silent error) {
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	all := map[chunk.Incarnation]*replication.Usage{}
	for _, stream := range streams {
		all[stream] = &replication.Usage{Names: tracking.Uses{}}
	}
	for _, part := range askRunning(p, p.members(view), func(node string) ([]usedName, error) {
		return Post[[]usedName](ctx, p, node, usagePath, "", streams)
	}) {
		if part.err != nil {
			silent = fmt.Errorf("%w: %s is down or slow, and its consumers may be using these offsets", errUsageUnknown, part.node)
		}
		for _, used := range part.value {
			switch usage := all[used.Stream]; {
			case usage == nil:
			case used.ResumedAt > 0:
				usage.UnnamedStartOffsets = append(usage.UnnamedStartOffsets, used.ResumedAt)
			default:
				usage.Names.Add(string(used.Name), used.Use)
			}
		}
	}
	for _, usage := range all {
		slices.Sort(usage.UnnamedStartOffsets)
		usage.Complete = silent == nil
	}
	return all, silent
}

// UsagePoller finds out for this node's leaders which consumer names are in use. One request to each
// node serves all streams that are waiting.
type UsagePoller struct {
	wake chan struct{}

	mu      sync.Mutex
	waiting map[chunk.Incarnation]func(replication.Usage) // only a stream's newest poll counts
}

// NewUsagePoller returns a poller whose polls wait for Run.
func NewUsagePoller() *UsagePoller {
	return &UsagePoller{wake: make(chan struct{}, 1), waiting: map[chunk.Incarnation]func(replication.Usage){}}
}

// Poll is for replication.Config.PollUsage.
func (u *UsagePoller) Poll(stream chunk.Incarnation, answer func(replication.Usage)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.waiting[stream] = answer
	wait.Signal(u.wake)
}

// Run answers polls until ctx ends.
func (u *UsagePoller) Run(ctx context.Context, s *Server) {
	for wait.Sleep(ctx, usagePause) {
		select {
		case <-u.wake:
		case <-ctx.Done():
			return
		}
		polls := u.take()
		for streams := range slices.Chunk(slices.Collect(maps.Keys(polls)), usageStreamsMax) {
			found, _ := s.Peers.namesInUse(ctx, s.view(), streams...) // Complete tells of a silent node
			for stream, usage := range found {
				polls[stream](*usage)
			}
		}
	}
}

func (u *UsagePoller) take() map[chunk.Incarnation]func(replication.Usage) {
	u.mu.Lock()
	defer u.mu.Unlock()
	polls := u.waiting
	u.waiting = map[chunk.Incarnation]func(replication.Usage){}
	return polls
}

// SetCrowded records the streams with more consumer names in use, or more metadata of commits, than they may store.
func (h *Health) SetCrowded(replicas *replication.Node, view *catalog.State) {
	h.CrowdedStreams, h.Crowded = h.noticeStreams("too_many_consumers", replicas.Crowded(), view)
	h.MetadataFullStreams, h.MetadataFull = h.noticeStreams("commit_metadata_full", replicas.MetadataFull(), view)
}

// noticeStreams adds a notice for some of the streams that still exist. It returns their count, and the names of those.
func (h *Health) noticeStreams(kind string, streams []chunk.Incarnation, view *catalog.State) (count int, names []string) {
	for _, incarnation := range streams {
		if stream, ok := view.Incarnation(incarnation); ok {
			count++
			if len(names) < namedMax {
				h.Notices = append(h.Notices, Notice{Kind: kind, Subject: Subject{VHost: stream.VHost, Stream: stream.Name}})
				names = append(names, fmt.Sprintf("%q in %q", stream.Name, stream.VHost))
			}
		}
	}
	return count, names
}
