package admin

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// deletionsAtOnce bounds the deletions that one request has in flight at one leader. They share syncs and raft entries.
const deletionsAtOnce = 32

// offsetDeletion is one name's position in one stream.
type offsetDeletion struct {
	stream *catalog.Stream
	name   string
	old    tracking.Position
}

// DeleteOffsets runs `tracking delete` for each entry of a result of Positions. It returns an error for each name that
// may have lost only some of its offsets, or none.
func (k *KafkaCalls) DeleteOffsets(ctx context.Context, positions map[string]map[chunk.Incarnation]tracking.Position) map[string]error {
	view := k.view()
	byLeader := map[string][]offsetDeletion{}
	for _, name := range slices.Sorted(maps.Keys(positions)) { // so a request that runs out of time leaves few names half done
		for incarnation, old := range positions[name] {
			if stream, exists := view.Incarnation(incarnation); exists {
				leader := string(stream.Leader.Node)
				byLeader[leader] = append(byLeader[leader], offsetDeletion{stream: stream, name: name, old: old})
			}
		}
	}
	failures := map[string]error{}
	for _, part := range inParallel(slices.Collect(maps.Keys(byLeader)), func(node string) (map[string]error, error) {
		return k.deleteAt(ctx, node, byLeader[node]), nil
	}) {
		maps.Copy(failures, part.value)
	}
	return failures
}

// deleteAt sends no more after a failure, because each further batch might wait for the same silent leader.
func (k *KafkaCalls) deleteAt(ctx context.Context, leader string, list []offsetDeletion) map[string]error {
	failures := map[string]error{}
	stopped := k.peers.checkUp(leader)
	if leader == "" {
		stopped = ErrNotLed
	}
	for batch := range slices.Chunk(list, deletionsAtOnce) {
		if stopped == nil {
			stopped = ctx.Err()
		}
		results := slices.Repeat([]error{stopped}, len(batch))
		if stopped == nil {
			var all sync.WaitGroup
			for i, d := range batch {
				all.Go(func() { results[i] = k.deleteOffset(ctx, leader, d) })
			}
			all.Wait()
		}
		for i, err := range results {
			if err != nil {
				failures[batch[i].name] = err
				stopped = err
			}
		}
	}
	return failures
}

// deleteOffset leaves the audit entry to the leader. But a leader that fails in the middle records nothing, while its
// successor may keep the deletion. So this node then records the old offset itself.
func (k *KafkaCalls) deleteOffset(ctx context.Context, leader string, d offsetDeletion) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout) // giving up would only add a doubt
	defer cancel()
	r := k.request(ctx)
	request := &PeerRequest{Method: http.MethodDelete, Target: streamPath(d.stream) + "/tracking/" + router.Escape(d.name), User: r.User}
	_, err := Ask[any](ctx, k.peers, leader, request)
	if err == nil {
		return nil
	}
	status, failure := FailureOf(err)
	if failure.Code == referenceMissing || failure.Code == StreamMissing { // somebody else was faster
		return nil
	}
	if unchanged := status < http.StatusInternalServerError || failure.Cause == HandingOver; !unchanged {
		r.Record(catalog.AuditEntry{
			Class: catalog.SettingEvent, Action: "may have deleted a stored offset of stream", VHost: d.stream.VHost, Name: d.stream.Name,
			Details: "reference " + catalog.Quoted(d.name) + d.old.AuditText(),
		})
	}
	return fmt.Errorf("delete the offset in %q: %w", d.stream.Name, err)
}
