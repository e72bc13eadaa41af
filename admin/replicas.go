package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
)

// Values of Replica.State.
const (
	replicaLeads    = "leads"
	replicaFollows  = "follows"
	replicaCatching = "catching up" // not a voter yet
	replicaLeaving  = "leaving"
	replicaStopped  = "stopped" // by a failed disk, damage or an error
	replicaDown     = "down"
)

// Replica is one copy of a stream.
type Replica struct {
	Node  string `json:"node"`
	State string `json:"state"`
	Voter bool   `json:"voter"` // it counts for confirms and elections
	// DiskAlarm is set if the node's disk is low. Below Disk.FloorBytes the replica stops
	// taking messages and falls behind.
	DiskAlarm bool   `json:"disk_alarm,omitempty"`
	DiskPace  string `json:"disk_pace,omitempty"` // slow, stalled or recovering
	// InSync is true if the replica would promptly confirm a new message. Otherwise Why has
	// the reason.
	InSync *bool  `json:"in_sync,omitempty"`
	Why    string `json:"why,omitempty"`
	// The remaining fields are absent if the node did not answer.
	CommittedLSN *uint64 `json:"committed_lsn,omitempty"`
	NextOffset   *uint64 `json:"next_offset,omitempty"`
	DiskBytes    *uint64 `json:"disk_bytes,omitempty"`
	Behind       *uint64 `json:"behind_chunks,omitempty"`    // compared with the highest commit of any replica
	Damaged      *uint64 `json:"damaged_segments,omitempty"` // a damaged end of the log counts as one
}

// Balance lists the moves of a rebalancing, which spreads leaders and replicas evenly over the nodes.
type Balance struct {
	DryRun   bool   `json:"dry_run"`
	Leaders  []Move `json:"leaders"`
	Replicas []Move `json:"replicas"`
	Later    int    `json:"later"` // always 0; the API promises the field
	// Continues means that the cluster keeps moving replicas after this call, until the nodes are balanced. Replicas
	// then lists the planned moves.
	Continues bool `json:"continues,omitempty"`
}

// Move takes one stream's leader or replica to another node.
type Move struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"`
	From   string `json:"from"`
	To     string `json:"to"`
}

// replicasAPI shows and changes the nodes that hold a stream.
type replicasAPI struct {
	cluster *cluster.Cluster
	peers   *Peers
	streams *Streams
}

func (a replicasAPI) routes() []Route {
	return []Route{
		{"GET", streamRoute + "/replicas", Tenant, here, withStream(a.list)},
		{"PUT", streamRoute + "/replicas/{node}", Administrator, here, withStream(a.add)},
		{"DELETE", streamRoute + "/replicas/{node}", Administrator, here, withStream(a.remove)},
		{"POST", "/api/v1/cluster/balance", Administrator, here | previews, a.balance},
		{"POST", "/api/v1/cluster/replicas", Administrator, here | previewsByBody, withBody(a.recount)},
	}
}

func (a replicasAPI) list(r *Request, stream *catalog.Stream) (any, error) {
	return a.describe(r, stream), nil
}

// describe asks each node about its replica, and the leader which replicas are in sync.
func (a replicasAPI) describe(r *Request, stream *catalog.Stream) []Replica {
	list := make([]Replica, len(stream.Replicas))
	var asking sync.WaitGroup
	var leader syncSample
	asking.Go(func() { leader = a.streams.sampleSync(r, []*catalog.Stream{stream})[0] })
	for i := range list {
		asking.Go(func() { list[i] = a.describeOne(r, stream, &stream.Replicas[i]) })
	}
	asking.Wait()
	var highest uint64
	for _, out := range list {
		if out.CommittedLSN != nil {
			highest = max(highest, *out.CommittedLSN)
		}
	}
	for i := range list {
		out := &list[i]
		if out.CommittedLSN != nil {
			out.Behind = new(highest - *out.CommittedLSN)
		}
		out.Why = cmp.Or(out.Why, when(!out.Voter, "it is "+out.State), leader.outOfSync(out.Node))
		out.InSync = new(out.Why == "")
	}
	return list
}

func (a replicasAPI) describeOne(r *Request, stream *catalog.Stream, entry *catalog.Replica) Replica {
	out := Replica{Node: string(entry.Node), State: replicaFollows, Voter: !catchingUp(*entry), DiskAlarm: a.cluster.Low()[entry.Node]}
	out.DiskPace = paceOf(a.cluster.Disks()[entry.Node])
	out.Why = stalledDisk(out.DiskPace)
	switch {
	case !a.peers.network.Up(entry.Node):
		out.State = replicaDown
		out.Why = cmp.Or(out.Why, "its node is down")
		return out
	case entry.Leaving:
		out.State = replicaLeaving
	case !out.Voter:
		out.State = replicaCatching
	case stream.Leader.Node == entry.Node:
		out.State = replicaLeads
	}
	there, err := fetch[Stream](a.peers, r, out.Node, streamPath(stream))
	if err != nil || there.StatsOf == "" {
		out.Why = cmp.Or(out.Why, ErrorText(err), there.Unknown)
		return out
	}
	if there.Stopped != "" {
		out.State = replicaStopped
		out.Why = there.Stopped
	}
	out.CommittedLSN = &there.CommittedLSN
	out.NextOffset = &there.NextOffset
	out.DiskBytes = &there.Bytes.Disk
	out.Damaged = new(uint64(there.DamagedSegments))
	return out
}

func catchingUp(r catalog.Replica) bool { return r.NonVoting || !r.Voter }

// add creates a replica. With ?instead=NODE it replaces the replica on that node.
func (a replicasAPI) add(r *Request, stream *catalog.Stream) (_ any, err error) {
	node := r.node()
	instead := protocol.NodeID(r.Query("instead"))
	if instead == "" {
		err = a.cluster.AddReplica(r.Context(), stream.Incarnation, node)
	} else {
		err = a.cluster.MoveReplica(r.Context(), stream.Incarnation, instead, node)
	}
	if err != nil {
		return nil, a.withLag(r, stream, err)
	}
	return a.accepted(r, stream)
}

// withLag extends a refusal with the lag of the replicas that are catching up.
func (a replicasAPI) withLag(r *Request, stream *catalog.Stream, err error) error {
	if !slices.ContainsFunc(stream.Replicas, catchingUp) {
		return err
	}
	for _, replica := range a.describe(r, stream) {
		if replica.State == replicaCatching && replica.Behind != nil {
			err = fmt.Errorf("%w; %s is %d chunks behind", err, replica.Node, *replica.Behind)
		}
	}
	return err
}

func (a replicasAPI) remove(r *Request, stream *catalog.Stream) (any, error) {
	if err := a.cluster.RemoveReplica(r.Context(), stream.Incarnation, r.node()); err != nil {
		return nil, err
	}
	return a.accepted(r, stream)
}

// accepted answers a change that has begun with the current state of the replicas.
func (a replicasAPI) accepted(r *Request, stream *catalog.Stream) (any, error) {
	stream, err := findStream(a.cluster.View(), stream.VHost, stream.Name)
	if err != nil {
		return nil, err
	}
	return Reply{http.StatusAccepted, a.describe(r, stream)}, nil
}

// balance moves leaders, and with ?what=all replicas too. ?dry_run=true only lists the moves.
// ?what=stop starts no further move of an earlier call.
func (a replicasAPI) balance(r *Request) (any, error) {
	what := r.Query("what")
	if what != "" && what != "leaders" && what != "all" && what != "stop" {
		return nil, fmt.Errorf("%w: what must be stop, leaders or all", ErrBadQuery)
	}
	if what == "stop" {
		out := Balance{DryRun: r.DryRun, Leaders: []Move{}, Replicas: []Move{}}
		if out.DryRun {
			return out, nil
		}
		return out, a.cluster.StopBalance(r.Context())
	}
	plan, err := a.cluster.Balance(r.Context(), what == "all", r.DryRun)
	out := Balance{DryRun: r.DryRun, Leaders: movesOf(r.View, plan.Leaders), Replicas: movesOf(r.View, plan.Replicas), Continues: plan.Continues}
	return out, err
}

func movesOf(view *catalog.State, moves []catalog.Move) []Move {
	list := []Move{}
	for _, m := range moves {
		if s, ok := view.Incarnation(m.Stream); ok {
			list = append(list, Move{s.VHost, s.Name, string(m.From), string(m.To)})
		}
	}
	return list
}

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

// sampleSync polls the leaders until every voter that is connected to its leader has reached its
// target, or until syncTimeout has passed.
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
				late = append(late, &samples[i])
				again = append(again, stream)
			}
		}
		if len(late) == 0 || time.Now().Add(pause).After(end) {
			return samples
		}
		if !wait.Sleep(r.Context(), pause) {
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
	case last.Leader == "" || last.StatsOf != last.Leader:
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
