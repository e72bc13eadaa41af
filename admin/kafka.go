package admin

import (
	"context"
	"net/http"

	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
)

// KafkaCalls lends the code of `stream grow` and `tracking delete` to the Kafka port.
//
// It checks no rights: the port has done so, and has put its user into the context as the actor. That user may have no
// access to this API, so a refusal names no other user, client or virtual host.
type KafkaCalls struct {
	view    func() *catalog.State
	record  func(context.Context, catalog.AuditEntry)
	peers   *Peers
	streams *Streams
	growth  growthAPI
}

// request stands in for the HTTP request that shared code expects. It can't be answered.
func (k *KafkaCalls) request(ctx context.Context) *Request {
	return &Request{Request: (&http.Request{}).WithContext(ctx), View: k.view(), User: actor.Of(ctx).User, record: k.record}
}

// Sizes returns the bytes that each stream has on this node's disk, or else on its leader's, or 0 if neither is known.
// They come from the replicas' counters, so no disk is read.
func (k *KafkaCalls) Sizes(ctx context.Context, streams []*catalog.Stream) []int64 {
	sizes := make([]int64, len(streams))
	var elsewhere []*catalog.Stream
	var places []int
	for i, s := range streams {
		if replica, ok := k.streams.local.Running.Replica(s.Incarnation); ok {
			sizes[i] = replica.Stats().Log.DiskBytes
		} else {
			elsewhere = append(elsewhere, s)
			places = append(places, i)
		}
	}
	for i, s := range k.streams.Describe(k.request(ctx), elsewhere) {
		sizes[places[i]] = int64(s.Bytes.Disk)
	}
	return sizes
}
