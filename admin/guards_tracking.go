package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
)

// This file guards the changes of stored offsets. It runs on the node that a user asks, and passes each
// change on to the stream's leader.

// disconnectWait gives a node time to notice that a script has just stopped a consumer.
const disconnectWait = time.Second

type offsetGuards struct {
	peers   *Peers
	streams *Streams
}

// guarded sends a user's request to guard, and another node's to atLeader.
func guarded(guard func(*Request, *catalog.Stream) (any, error), atLeader Handler) Handler {
	return func(r *Request) (any, error) {
		if r.fromPeer {
			return unlessRestoring(atLeader)(r)
		}
		return withStream(guard)(r)
	}
}

func (g offsetGuards) set(r *Request, stream *catalog.Stream) (any, error) {
	var q SetOffset
	name := r.PathValue("reference")
	body, err := r.decode(&q, BodyBytesMax, true)
	if err := cmp.Or(checkReference(name), err); err != nil {
		return nil, err
	}
	moved, err := g.move(r, stream, name, body)
	if err != nil {
		return nil, err
	}
	if q.Offset != nil {
		r.note(beyondEndFindings(&g.streams.Describe(r, []*catalog.Stream{stream})[0], *q.Offset)...)
	}
	if moved.Before == nil && !moved.FromStart {
		r.note(NewNameFinding(name).in(stream.VHost, stream.Name))
	}
	return moved, nil
}

func (g offsetGuards) copy(r *Request, stream *catalog.Stream) (any, error) {
	var q CopyOffset
	body, err := r.decode(&q, BodyBytesMax, true)
	to := Exact(q.To, q.ToBase64)
	if err := cmp.Or(err, checkReference(to)); err != nil {
		return nil, err
	}
	return g.move(r, stream, to, body)
}

func (g offsetGuards) move(r *Request, stream *catalog.Stream, name string, body []byte) (moved MovedOffset, err error) {
	if err := g.reportConnected(r, stream, name); err != nil {
		return moved, err
	}
	return passToLeader[MovedOffset](g.peers, r, body)
}

// delete answers a dry run itself, from the leader's entry.
func (g offsetGuards) delete(r *Request, stream *catalog.Stream) (any, error) {
	kind := cmp.Or(r.Query("kind"), KindOffset)
	name := r.PathValue("reference")
	leader, err := g.peers.responsible(atLeader, r)
	if err := cmp.Or(checkReference(name), checkKind(kind), err); err != nil {
		return nil, err
	}
	if kind == KindOffset {
		if err := g.reportConnected(r, stream, name); err != nil {
			return nil, err
		}
	}
	if !r.DryRun {
		return passToLeader[any](g.peers, r, nil)
	}
	return unlessRestoring(func(r *Request) (any, error) {
		entry, err := fetch[TrackingEntry](g.peers, r, leader, streamPath(stream)+"/tracking/"+router.Escape(name)+"?remembered=true&kind="+kind)
		if err == nil && entry.Sessions > 0 {
			err = fmt.Errorf("%w: %q", replication.ErrReferenceInUse, name)
		}
		return nil, cmp.Or(err, errPreviewed)
	})(r)
}

func (g offsetGuards) expire(r *Request, stream *catalog.Stream) (any, error) {
	var q ExpireOffsets
	body, err := r.decode(&q, BodyBytesMax, true)
	if err != nil {
		return nil, err
	}
	expired, err := passToLeader[[]TrackingEntry](g.peers, r, body)
	if err != nil || len(expired) == 0 || r.Accepts(FindingPartition) {
		return expired, err
	}
	recent := map[string]bool{}
	others, _ := g.peers.storedOffsets(r, otherPartitions(r.View, stream))
	for _, entries := range others {
		for _, e := range entries {
			if e.AgeMS != nil && *e.AgeMS < q.OlderThanMS {
				recent[e.Name] = true
			}
		}
	}
	var active []string
	for _, e := range expired {
		if recent[e.Name] {
			active = append(active, e.Name)
		}
	}
	if active != nil {
		r.note(note(FindingPartition, "%s still stores offsets in other partitions, and loses its position in this one; "+
			"millrace tracking expire with the super stream's name spares active consumers", firstNames(active)).in(stream.VHost, stream.Name))
	}
	return expired, nil
}

// otherPartitions lists the streams that share a super stream with a stream.
func otherPartitions(view *catalog.State, stream *catalog.Stream) (list []*catalog.Stream) {
	for super := range view.SuperStreamsOf(stream.VHost) {
		if slices.Contains(super.Streams(), stream.Name) {
			list = append(list, DistinctPartitions(view, super)...)
		}
	}
	return slices.DeleteFunc(list, func(s *catalog.Stream) bool { return s.Name == stream.Name })
}

// reportConnected overlooks the consumers of a node that does not answer, so that a dead node blocks no change.
func (g offsetGuards) reportConnected(r *Request, stream *catalog.Stream, name string) error {
	target := consumersPath + "?" + url.Values{"vhost": {stream.VHost}, "stream": {stream.Name}}.Encode()
	find := func() []Finding {
		var consumers []Consumer
		for _, part := range inParallel(g.peers.members(r.View), func(node string) (Across[Consumer], error) {
			return fetch[Across[Consumer]](g.peers, r, node, target)
		}) {
			consumers = append(consumers, part.value.Items...)
		}
		return connectedFindings(consumers, stream.VHost, stream.Name, name)
	}
	findings := find()
	if slices.ContainsFunc(findings, Finding.Blocks) && r.refuses(FindingConnected) && wait.Sleep(r.Context(), disconnectWait) {
		findings = find()
	}
	return r.Report(findings...)
}

// connectedFindings says whether one of the consumers would undo a change of a stored offset.
//
// A Kafka Fetch names no group, so each active member accounts for one reader without a name. Any further
// one belongs to a consumer with assigned partitions, which may commit under any name.
func connectedFindings(consumers []Consumer, vhost, stream, name string) []Finding {
	var unnamed, fetches, members int
	for _, c := range consumers {
		if c.VHost != vhost || c.Stream != stream {
			continue
		}
		isKafka := c.Protocol == broker.ProtocolKafka
		switch reference := cmp.Or(Exact(c.Reference, c.ReferenceBase64), c.ImpliedReference); {
		case reference == name:
			if isKafka {
				return []Finding{blocking(FindingConnected, "stop the group first; a static or killed member stays until its session timeout",
					"the Kafka group %q has members, so its next commit would undo this change", name).in(vhost, stream)}
			}
			return []Finding{blocking(FindingConnected, "stop the consumer first; if it is stuck and stores nothing, accept this and restart it afterwards",
				"the consumer %q is connected, so it would not move, and its next store would undo this change", name).in(vhost, stream)}
		case reference == "" && isKafka:
			fetches++
		case reference == "":
			unnamed++
		case isKafka && c.Activity != "waiting":
			members++
		}
	}
	if unnamed == 0 && fetches <= members {
		return nil
	}
	return []Finding{note(FindingConnected, "a subscription without a name reads %q; if that is %q, stop it and repeat this change, because its next store undoes it",
		stream, name).in(vhost, stream)}
}

// beyondEndFindings says whether a stored offset would make a consumer skip new messages.
func beyondEndFindings(s *Stream, offset uint64) []Finding {
	if s.StatsOf == "" || offset < s.NextMessage() {
		return nil
	}
	return []Finding{note(FindingBeyondEnd, "offset %d is beyond the end: the next message gets offset %d, so the consumer will skip new messages",
		offset, s.NextMessage()).in(s.VHost, s.Name)}
}

// NewNameFinding points out a consumer name that may be mistyped.
func NewNameFinding(name string) Finding {
	return note(FindingNewName, "%q had no stored offset; if you meant an existing consumer, find its name with millrace tracking list", name)
}

// noteRewinds names the consumers that may have published what a recovery loses. A stream's own offsets are
// in its log, so they are never ahead of it.
func (p *Peers) noteRewinds(r *Request, recovered []RecoveredStream) {
	if !slices.ContainsFunc(recovered, RecoveredStream.IsShortened) || r.Accepts(FindingRewind) {
		return
	}
	beside := BesideShortened(recovered)
	streams := slices.DeleteFunc(slices.Collect(r.View.Streams()), func(s *catalog.Stream) bool { return !beside(s.VHost, s.Name) })
	offsets, unread := p.storedOffsets(r, streams)
	var ahead []string
	for s, entries := range offsets {
		for _, e := range entries {
			if e.State != StateUnstored {
				ahead = append(ahead, fmt.Sprintf("%q of %q", e.Name, s.Name))
			}
		}
	}
	slices.Sort(ahead)
	named := some(ahead[:min(len(ahead), namedMax)], len(ahead))
	if unread > 0 {
		named += when(named != "", ", and ") + "those of " + counted(uint64(unread), "stream") + " that can't be listed now"
	}
	if named != "" {
		r.note(note(FindingRewind, "consumers of other streams may be ahead of results that are lost; rewind each one that publishes to a recovered stream: %s", named))
	}
}

// IsShortened reports whether a recovery may lose confirmed messages of the stream.
func (s RecoveredStream) IsShortened() bool { return s.From != "" && !s.Complete }

// BesideShortened selects the streams whose consumers may have published what another stream loses.
func BesideShortened(streams []RecoveredStream) func(vhost, stream string) bool {
	shortened := slices.DeleteFunc(slices.Clone(streams), func(s RecoveredStream) bool { return !s.IsShortened() })
	return func(vhost, stream string) bool {
		return slices.ContainsFunc(shortened, func(s RecoveredStream) bool { return s.VHost != vhost || s.Stream != stream })
	}
}

// storedOffsets asks the leaders of streams. It only serves notes, so it counts the streams that don't
// answer within statsTimeout, and goes on without them.
func (p *Peers) storedOffsets(r *Request, streams []*catalog.Stream) (_ map[*catalog.Stream][]TrackingEntry, unread int) {
	ctx, cancel := context.WithTimeout(r.Context(), statsTimeout)
	defer cancel()
	var mu sync.Mutex // guards offsets
	offsets := map[*catalog.Stream][]TrackingEntry{}
	for batch := range slices.Chunk(streams, leadersAtOnce) {
		var all sync.WaitGroup
		for _, s := range batch {
			leader := string(s.Leader.Node)
			if ctx.Err() != nil || !s.Led() || p.checkUp(leader) != nil {
				continue
			}
			all.Go(func() {
				request := &PeerRequest{Method: http.MethodGet, Target: streamPath(s) + "/tracking?kind=" + KindOffset, User: r.User}
				if entries, err := Ask[[]TrackingEntry](ctx, p, leader, request); err == nil {
					mu.Lock()
					defer mu.Unlock()
					offsets[s] = entries
				}
			})
		}
		all.Wait()
	}
	return offsets, len(streams) - len(offsets)
}

// passToLeader repeats a request on the leader of its stream, which may be this node.
func passToLeader[T any](p *Peers, r *Request, body []byte) (result T, err error) {
	leader, err := p.responsible(atLeader, r)
	if err != nil {
		return result, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeTimeout)
	defer cancel()
	return Ask[T](ctx, p, leader, &PeerRequest{Method: r.Method, Target: r.RequestURI, User: r.User, Body: body})
}
