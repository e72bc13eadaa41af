package node

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// methodBehind carries a behindReport as JSON.
const methodBehind uint16 = groupDelays<<8 + 1

// reportAgeMax is how long a report counts unless its sender repeats it. It outlasts one lost report.
const reportAgeMax = 3 * replication.LookEvery

// behindReport lists the followers that are behind in the streams that one node leads.
type behindReport struct {
	From   protocol.NodeID    `json:"from"`
	Behind replication.Behind `json:"behind"`
	// PassTo names the nodes that the sender can't reach. A follower that is cut off from its
	// leader alone must hear that it is behind.
	PassTo []protocol.NodeID `json:"pass_to,omitempty"`

	at time.Time // when it arrived
}

// delays shares which followers are behind. Only a leader can tell, but every node answers Metadata,
// and the follower's node has its consumers. A healthy cluster sends nothing.
type delays struct {
	self      protocol.NodeID
	view      func() *catalog.State
	up        func(protocol.NodeID) bool
	progress  func() []replication.LeaderProgress
	send      func(ctx context.Context, to protocol.NodeID, method uint16, body []byte) ([]byte, error)
	setBehind func(replication.Behind)

	stuck atomic.Pointer[[]string] // the streams that this node leads and can't commit

	mu      sync.Mutex // guards reports, and orders the calls of setBehind
	reports map[protocol.NodeID]behindReport
}

func (n *Node) watchDelays() {
	d := &n.delays
	d.self, d.view, d.up, d.send = n.cluster.Node(), n.cluster.View, n.cluster.Up, n.network.call
	d.progress, d.setBehind, d.reports = n.storage.replicas.Progress, n.broker.SetBehind, map[protocol.NodeID]behindReport{}
	n.network.requests.handleCalls(groupDelays, d.serve)
	n.tasks.run(d.run)
}

func (d *delays) run(ctx context.Context) {
	var watch replication.DelayWatch
	tick := time.NewTicker(replication.LookEvery)
	defer tick.Stop()
	for reported := false; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		behind, stuck := watch.Look(time.Now(), d.progress())
		d.stuck.Store(new(d.names(stuck)))
		d.take(behindReport{From: d.self, Behind: behind})
		if reported || len(behind) > 0 {
			d.announce(ctx, behind)
		}
		reported = len(behind) > 0
	}
}

func (d *delays) names(streams []chunk.Incarnation) (names []string) {
	view := d.view()
	for _, i := range streams {
		if s, ok := view.Incarnation(i); ok {
			names = append(names, s.Name)
		}
	}
	slices.Sort(names)
	return names
}

// stuckStreams returns how many streams are stuck, and the first names.
func (d *delays) stuckStreams() (count int, some []string) {
	const namesMax = 5
	if names := d.stuck.Load(); names != nil {
		return len(*names), (*names)[:min(len(*names), namesMax)]
	}
	return 0, nil
}

func (d *delays) announce(ctx context.Context, behind replication.Behind) {
	view := d.view()
	if view.Agreed() < catalog.Release03 {
		return
	}
	report := behindReport{From: d.self, Behind: behind}
	var to []protocol.NodeID
	for n := range view.Nodes() {
		if !d.up(n.ID) {
			report.PassTo = append(report.PassTo, n.ID)
		} else if n.ID != d.self {
			to = append(to, n.ID)
		}
	}
	d.tell(ctx, to, report)
}

// tell sends a report to nodes. The next report makes up for a lost one.
func (d *delays) tell(ctx context.Context, nodes []protocol.NodeID, report behindReport) {
	body, _ := json.Marshal(report) // names and numbers always encode
	ctx, cancel := context.WithTimeout(ctx, replication.LookEvery/2)
	defer cancel()
	var sending sync.WaitGroup
	for _, node := range nodes {
		sending.Go(func() { _, _ = d.send(ctx, node, methodBehind, body) })
	}
	sending.Wait()
}

// serve takes another node's report.
func (d *delays) serve(ctx context.Context, method uint16, body []byte) ([]byte, error) {
	if method != methodBehind {
		return nil, errors.ErrUnsupported
	}
	var report behindReport
	if err := json.Unmarshal(body, &report); err != nil {
		return nil, err
	}
	view := d.view()
	if _, member := view.Node(report.From); !member || report.From == d.self {
		return nil, errors.New("the report is not from another member")
	}
	var next []protocol.NodeID
	for n := range view.Nodes() {
		if n.ID != d.self && d.up(n.ID) && slices.Contains(report.PassTo, n.ID) {
			next = append(next, n.ID)
		}
	}
	report.PassTo = nil
	d.take(report)
	d.tell(ctx, next, report)
	return nil, nil
}

// take stores a report, and hands all current ones to the broker. It leaves out the streams that a
// report's sender no longer leads.
func (d *delays) take(report behindReport) {
	d.mu.Lock()
	defer d.mu.Unlock()
	report.at = time.Now()
	d.reports[report.From] = report
	maps.DeleteFunc(d.reports, func(_ protocol.NodeID, r behindReport) bool { return time.Since(r.at) > reportAgeMax })
	view, all := d.view(), replication.Behind{}
	for from, r := range d.reports {
		for node, streams := range r.Behind {
			for _, i := range streams {
				if s, ok := view.Incarnation(i); ok && s.Leader.Node == from && node != from {
					all[node] = append(all[node], i)
				}
			}
		}
	}
	for _, streams := range all {
		slices.Sort(streams)
	}
	d.setBehind(all)
}
