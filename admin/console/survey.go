package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	surveyPath = peerPrefix + "/console/streams"
	// surveyTimeout keeps a hung disk from hanging the list.
	surveyTimeout = 1500 * time.Millisecond
	// detailsTime bounds the time of one round for details. Later rounds fetch the rest.
	detailsTime = 150 * time.Millisecond
	// readersMax bounds the stored offsets in a node's report. Streams share it evenly.
	readersMax = 10_000
)

var errSurveyLate = errors.New("its replicas did not report in time")

// A survey reports on the streams that this node leads. At most one round runs at a time,
// and all waiting requests share its result.
//
// Most stats are in memory. The details, which are the lag and the oldest message's time,
// need the disk. So a survey keeps them until the stream changes.
type survey struct {
	parts       admin.Parts
	peers       *admin.Peers
	subscribers *admin.Subscribers
	sampler     *sampler
	details     map[chunk.Incarnation]*details // belongs to the running round

	mu      sync.Mutex // guards the fields below
	running bool
	done    chan struct{} // closed when the latest round ends
	result  []leaderStats
}

type details struct {
	version    version
	subscribed admin.Positions
	fetched    time.Time
	oldestMS   int64
	readers    []reader
	unstored   int  // the readers that have only a subscription
	dropped    bool // the stream has more readers than its share allowed
}

// outdated reports whether the stream has changed, or whether dropped readers now fit its share.
func (d *details) outdated(now version, share int) bool {
	return d.version != now || d.dropped && len(d.readers) < share
}

// A version changes whenever a stream's details may have changed.
type version struct {
	commit chunk.LSN
	first  chunk.Offset
	stores uint64
	scans  uint64
}

func versionOf(s *replication.Stats) version {
	return version{commit: s.Commit, first: s.First, stores: s.Stores, scans: s.Scans}
}

// ledStream is a stream during a round.
type ledStream struct {
	stream  *catalog.Stream
	replica *replication.Replica
	version version
	stats   leaderStats
	details *details

	subscribed admin.Positions
	tiered     bool // some ages come from the bucket, which may answer after a round
}

// hasReaders also counts stored offsets that are not written yet, and subscriptions.
func (l *ledStream) hasReaders() bool {
	return l.stats.StoredOffsets > 0 || l.version.stores > 0 || len(l.subscribed) > 0
}

func newSurvey(parts admin.Parts, server *admin.Server, sampler *sampler) *survey {
	return &survey{parts: parts, peers: server.Peers, subscribers: server.Subscribers, sampler: sampler}
}

// begin starts a round unless one is running.
func (s *survey) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running {
		return
	}
	s.running, s.done = true, make(chan struct{})
	go func() {
		result := s.round()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running, s.result = false, result
		close(s.done)
	}()
}

// await returns the result of the latest round. The caller must not change it.
func (s *survey) await() ([]leaderStats, error) {
	s.mu.Lock()
	done := s.done
	s.mu.Unlock()
	select {
	case <-done:
	case <-time.After(surveyTimeout):
		return nil, errSurveyLate
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.result, nil
}

func (s *survey) round() []leaderStats {
	streams, withReaders := s.ledStreams(), 0
	for _, led := range streams {
		if led.hasReaders() {
			withReaders++
		}
	}
	share := max(readersMax/max(withReaders, 1), 1)
	// The oldest details go first, so that every stream gets its turn.
	slices.SortFunc(streams, func(a, b *ledStream) int { return a.details.fetched.Compare(b.details.fetched) })
	result, deadline := make([]leaderStats, len(streams)), time.Now().Add(detailsTime)
	s.details = make(map[chunk.Incarnation]*details, len(streams))
	for i, led := range streams {
		outdated := led.details.outdated(led.version, share) || led.tiered || !maps.Equal(led.subscribed, led.details.subscribed)
		if outdated && time.Now().Before(deadline) {
			s.fetchDetails(led)
		}
		s.details[led.stream.Incarnation], result[i] = led.details, led.stats
		result[i].OldestMS, result[i].Readers = led.details.oldestMS, led.details.worstReaders(share)
		result[i].StoredOffsets += led.details.unstored
	}
	return result
}

func (s *survey) ledStreams() (list []*ledStream) {
	view := s.parts.Cluster.View()
	up := s.nodesUp(view)
	subscribed := s.subscribers.Refresh(view)
	for stream := range view.Streams() {
		id := stream.Incarnation
		replica, ok := s.parts.Replicas.Running.Replica(id)
		if !ok || string(stream.Leader.Node) != s.parts.Config.NodeName {
			continue
		}
		stats := replica.Stats()
		f := leaderStats{
			ID: uint64(id), Following: 1, Messages: stats.Messages, UserBytes: new(uint64(stats.Log.UserBytes) + stats.HistoryBytes),
			Bytes: stats.Log.DiskBytes, Rate: float32(s.sampler.rate(id)), StoredOffsets: stats.Tracking.Offsets,
		}
		for _, follower := range stats.Followers {
			if follower.Linked && up[follower.Node] {
				f.Following++
			}
		}
		list = append(list, &ledStream{
			stream: stream, replica: replica, version: versionOf(&stats), stats: f, details: cmp.Or(s.details[id], &details{}),
			subscribed: subscribed[id], tiered: stats.HistoryMessages > 0,
		})
	}
	return list
}

func (s *survey) nodesUp(view *catalog.State) map[protocol.NodeID]bool {
	up := map[protocol.NodeID]bool{}
	for node := range view.Nodes() {
		up[node.ID] = s.parts.Network.Up(node.ID)
	}
	return up
}

// fetchDetails renews a stream's details. After a failure, a later round tries again.
func (s *survey) fetchDetails(led *ledStream) {
	d := led.details
	*d = details{fetched: time.Now(), subscribed: led.subscribed}
	if at, _, ok, err := led.replica.TimestampAt(led.version.first); ok && err == nil {
		d.oldestMS = int64(at)
	}
	if led.hasReaders() {
		ctx, cancel := context.WithTimeout(context.Background(), surveyTimeout/2)
		defer cancel()
		target := "/api/v1/streams/" + router.Escape(led.stream.VHost) + "/" + router.Escape(led.stream.Name) + admin.LagQuery
		readers, err := admin.Ask[[]reader](ctx, s.peers, s.parts.Config.NodeName, &admin.PeerRequest{Method: "GET", Target: target})
		if err != nil {
			return
		}
		slices.SortStableFunc(readers, func(a, b reader) int { return cmp.Compare(b.Lag, a.Lag) })
		d.readers = readers
		for _, r := range readers {
			if r.Subscribed {
				d.unstored++
			}
		}
	}
	d.version = led.version
}

// worstReaders drops all but count readers, and returns a copy with their lag as of now.
func (d *details) worstReaders(count int) []reader {
	if len(d.readers) > count {
		d.readers, d.dropped = slices.Clone(d.readers[:count]), true
	}
	readers := slices.Clone(d.readers)
	for i, r := range readers {
		if r.Lag > 0 && r.LagMS != nil {
			readers[i].LagMS = new(*r.LagMS + time.Since(d.fetched).Milliseconds())
		}
	}
	return readers
}
