package admin

import (
	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/cluster/catalog"
)

// TotalLag is a consumer's lag on a stream, or on all partitions of a super stream. Autoscalers read it.
type TotalLag struct {
	Partitions int    `json:"partitions"` // 1 for a plain stream
	Messages   uint64 `json:"lag_messages"`
}

// totalLag counts by the rule of lag.SuperConsumers, also for a name that has stored nothing anywhere.
// So a service that is scaled to zero starts when its first message arrives.
func (s *Streams) totalLag(r *Request) (any, error) {
	consumerName := r.PathValue("reference")
	if err := checkReference(consumerName); err != nil {
		return nil, err
	}
	streams, err := r.Streams()
	if err != nil {
		return nil, err
	}
	total := TotalLag{Partitions: len(streams)}
	err = AskLeaders(s.peers, r, streams, func(stream *catalog.Stream) string {
		return streamPath(stream) + "/tracking/" + router.Escape(consumerName) + "?unstored=true&subscribed=true"
	}, func(answer TrackingEntry) { total.Messages += *answer.Lag })
	return total, err
}
