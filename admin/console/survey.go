package console

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

const (
	surveyPath = peerPrefix + "/console/streams"
	// surveyTimeout keeps a hung disk from hanging the list.
	surveyTimeout = 1500 * time.Millisecond
	// oldestTime bounds the time of one round for reading the times of oldest messages. Later rounds read the rest.
	oldestTime = 150 * time.Millisecond
	// readersMax bounds the stored offsets in a node's report.
	readersMax = 10_000
)

var errSurveyLate = errors.New("its replicas did not report in time")

// A survey reports on the streams that this node leads. At most one round runs at a time,
// and all waiting requests share its result.
type survey struct {
	parts   admin.Parts
	peers   *admin.Peers
	lags    *admin.Lags
	sampler *sampler
	oldest  map[chunk.Incarnation]oldestMessage // belongs to the running round

	mu      sync.Mutex // guards the fields below
	running bool
	done    chan struct{} // closed when the latest round ends
	result  []leaderStats
}

// An oldestMessage caches the time of a stream's first message, because reading it needs the disk.
type oldestMessage struct {
	at    chunk.Timestamp
	until chunk.Offset // valid while the stream begins below it
	read  time.Time
}

// ledStream is a stream during a round.
type ledStream struct {
	replica *replication.Replica
	first   chunk.Offset
	oldest  oldestMessage
	stats   leaderStats
}

func newSurvey(parts admin.Parts, server *admin.Server, sampler *sampler) *survey {
	return &survey{parts: parts, peers: server.Peers, lags: server.Lags, sampler: sampler}
}

// begin starts a round unless one is running.
func (s *survey) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running {
		return
	}
	s.running = true
	s.done = make(chan struct{})
	go func() {
		result := s.round()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running = false
		s.result = result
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
	report := s.lags.Report(surveyTimeout * 2 / 3)
	streams := s.ledStreams()
	// The earliest reads go first, so that every stream gets its turn.
	slices.SortFunc(streams, func(a, b *ledStream) int { return a.oldest.read.Compare(b.oldest.read) })
	result := make([]leaderStats, len(streams))
	deadline := time.Now().Add(oldestTime)
	s.oldest = make(map[chunk.Incarnation]oldestMessage, len(streams))
	for i, led := range streams {
		if led.first >= led.oldest.until && time.Now().Before(deadline) {
			led.readOldest()
		}
		id := chunk.Incarnation(led.stats.ID)
		s.oldest[id] = led.oldest
		result[i] = led.stats
		result[i].OldestMS = int64(led.oldest.at)
		result[i].consumers = report[id].Consumers
	}
	return result
}

func (s *survey) ledStreams() (list []*ledStream) {
	view := s.parts.Cluster.View()
	up := s.nodesUp(view)
	for stream := range view.Streams() {
		id := stream.Incarnation
		replica, ok := s.parts.Replicas.Running.Replica(id)
		if !ok || string(stream.Leader.Node) != s.parts.Config.NodeName {
			continue
		}
		stats := replica.Stats()
		first, messages := replica.Readable(&stats, retention.Trim(stream.Start()))
		f := leaderStats{
			ID: uint64(id), Following: 1, Messages: messages, UserBytes: new(uint64(stats.Log.UserBytes) + stats.HistoryBytes),
			Bytes: stats.Log.DiskBytes, Rate: float32(s.sampler.rate(id)), StoredOffsets: stats.Tracking.Offsets,
		}
		for _, follower := range stats.Followers {
			if follower.Linked && up[follower.Node] {
				f.Following++
			}
		}
		list = append(list, &ledStream{replica: replica, first: first, oldest: s.oldest[id], stats: f})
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

func (l *ledStream) readOldest() {
	l.oldest = oldestMessage{read: time.Now()}
	if at, until, ok, err := l.replica.TimestampAt(l.first); ok && err == nil {
		l.oldest.at = at
		l.oldest.until = until
	}
}

// addReaders lists the consumers with the most lag. StoredOffsets also counts those that don't fit, so the
// browser can tell how many are missing.
func (f *leaderStats) addReaders(consumers []lag.Consumer, most int) {
	var listed []*lag.Consumer
	for i, c := range consumers {
		if !c.Elsewhere || c.Messages > 0 {
			listed = append(listed, &consumers[i])
		}
	}
	f.StoredOffsets = max(f.StoredOffsets, len(listed))
	slices.SortStableFunc(listed, func(a, b *lag.Consumer) int { return cmp.Compare(b.Messages, a.Messages) })
	for _, c := range listed[:min(len(listed), most)] {
		f.Readers = append(f.Readers, admin.TrackingEntryOf(c))
	}
}
