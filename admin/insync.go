package admin

import (
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

// A syncSample shows which replicas of a stream are in sync.
//
// A replica is in sync if it would promptly confirm a new message. The catalog doesn't show
// that. Neither does the number of missing chunks: a chunk holds one message or megabytes,
// and a replica that has just stopped lacks only a few. So the node asks the leader
// repeatedly, and a follower must reach the commit of the first answer.
type syncSample struct {
	target uint64 // the committed LSN of the first answer
	last   Stream // the latest answer
}

// syncTimeout is the time that followers get to reach the target. Together with an
// election, it keeps a publisher's wait for a confirm below 3 s.
const syncTimeout = time.Second

// sampleSync polls the leaders until every linked voter has reached its target, or until
// syncTimeout has passed.
func (s *Streams) sampleSync(r *Request, streams []*catalog.Stream) []syncSample {
	samples := make([]syncSample, len(streams))
	for i, first := range s.Describe(r, streams) {
		samples[i] = syncSample{first.CommittedLSN, first}
	}
	for pause, end := syncTimeout/32, time.Now().Add(syncTimeout); ; pause *= 2 {
		var late []*syncSample
		var again []*catalog.Stream
		for i, stream := range streams {
			if slices.ContainsFunc(samples[i].last.Followers, func(f Follower) bool {
				return f.Linked && votes(stream, f.Node) && samples[i].outOfSync(f.Node) != ""
			}) {
				late, again = append(late, &samples[i]), append(again, stream)
			}
		}
		if len(late) == 0 || time.Now().Add(pause).After(end) {
			return samples
		}
		select {
		case <-time.After(pause):
		case <-r.Context().Done():
			return samples
		}
		for i, now := range s.Describe(r, again) {
			late[i].last = now
		}
	}
}

// outOfSync returns the reason why a node's replica is not in sync, or "".
func (s *syncSample) outOfSync(node string) string {
	last := &s.last
	switch at := slices.IndexFunc(last.Followers, func(f Follower) bool { return f.Node == node }); {
	case last.Leader == "" || last.FiguresOf != last.Leader:
		return "the leader does not answer"
	case node == last.Leader:
		return because("it has stopped", last.Stopped)
	case at < 0:
		return "the leader does not know it"
	case !last.Followers[at].Linked:
		return "it does not follow the leader"
	case last.CommittedLSN < s.target+last.Followers[at].Behind:
		return "it is " + counted(last.Followers[at].Behind, "chunk") + " behind"
	}
	return ""
}
