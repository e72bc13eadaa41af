package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Placement changes where replicas are. Its methods return once the metadata has the change.
// The catalog's ErrUnsafe says why a change is refused.
type Placement interface {
	Up(node string) bool
	// Low tells whether a node's disk is so low that publishers are stopped there.
	Low(node string) bool
	AddReplica(ctx context.Context, stream chunk.Incarnation, node string) error
	RemoveReplica(ctx context.Context, stream chunk.Incarnation, node string) error
	MoveReplica(ctx context.Context, stream chunk.Incarnation, from, to string) error
	Balance(ctx context.Context, all, dry bool) (Balance, error)
}

// Values of Replica.State.
const (
	replicaLeads    = "leads"
	replicaFollows  = "follows"
	replicaCatching = "catching up" // counts for nothing yet
	replicaLeaving  = "leaving"
	replicaStopped  = "stopped" // by a failed disk, damage or an error
	replicaDown     = "down"
)

// Replica is one copy of a stream.
type Replica struct {
	Node  string `json:"node"`
	State string `json:"state"`
	Voter bool   `json:"voter"` // it counts for confirms and elections
	// DiskAlarm: its node's disk is low. At the floor it takes no messages, and
	// falls behind.
	DiskAlarm bool `json:"disk_alarm,omitempty"`
	// InSync: it would soon confirm what is published now. Otherwise Why says why
	// not. Nodes of earlier versions tell neither.
	InSync *bool  `json:"in_sync,omitempty"`
	Why    string `json:"why,omitempty"`
	// The rest is absent where the node did not answer. Behind are chunks, of
	// those that any replica knows to be committed.
	CommittedLSN *uint64 `json:"committed_lsn,omitempty"`
	NextOffset   *uint64 `json:"next_offset,omitempty"`
	DiskBytes    *uint64 `json:"disk_bytes,omitempty"`
	Behind       *uint64 `json:"behind_chunks,omitempty"`
	// Damaged segments are known to be damaged there; the log's end counts as one.
	Damaged *uint64 `json:"damaged_segments,omitempty"`
}

// Balance is what evens out leaders and replicas over the nodes.
type Balance struct {
	DryRun   bool   `json:"dry_run"` // nothing was changed
	Leaders  []Move `json:"leaders"`
	Replicas []Move `json:"replicas"`
	// Later are moves of replicas for which nodes have no room at once.
	Later int `json:"later"`
}

// Move is of one stream's leader or replica.
type Move struct {
	VHost  string `json:"vhost"`
	Stream string `json:"stream"`
	From   string `json:"from"`
	To     string `json:"to"`
}

func (s *Server) replicaRoutes() []route {
	return []route{
		{"GET", "/api/v1/streams/{vhost}/{stream}/replicas", Tenant, here, (*Server).listReplicas},
		{"PUT", "/api/v1/streams/{vhost}/{stream}/replicas/{node}", Administrator, here, (*Server).addReplica},
		{"DELETE", "/api/v1/streams/{vhost}/{stream}/replicas/{node}", Administrator, here, (*Server).removeReplica},
		{"POST", "/api/v1/cluster/balance", Administrator, here, (*Server).balance},
	}
}

func (s *Server) listReplicas(w http.ResponseWriter, req *http.Request) error {
	stream, err := s.stream(req)
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusOK, s.replicasOf(req, stream))
	return nil
}

// replicasOf asks each node for its replica, and the leader who is in sync.
func (s *Server) replicasOf(req *http.Request, stream *catalog.Stream) []Replica {
	list := make([]Replica, len(stream.Replicas))
	var asked sync.WaitGroup
	var leader followed
	asked.Go(func() { leader = s.follow(req, []*catalog.Stream{stream}) })
	for i, r := range stream.Replicas {
		node := string(r.Node)
		list[i] = Replica{Node: node, State: stateOfReplica(stream, &r, s.placement.Up(node)), Voter: r.Voter && !r.Aside, DiskAlarm: s.placement.Low(node)}
		if list[i].State == replicaDown {
			list[i].Why = "its node is down"
			continue
		}
		asked.Go(func() { s.askReplica(req, stream, &list[i]) })
	}
	asked.Wait()
	far := uint64(0)
	for _, r := range list {
		if r.CommittedLSN != nil {
			far = max(far, *r.CommittedLSN)
		}
	}
	for i := range list {
		r := &list[i]
		if r.CommittedLSN != nil {
			behind := far - *r.CommittedLSN
			r.Behind = &behind
		}
		if r.Why == "" && !r.Voter {
			r.Why = "it is " + r.State
		}
		r.Why = cmp.Or(r.Why, leader.lacks(0, r.Node))
		inSync := r.Why == ""
		r.InSync = &inSync
	}
	return list
}

// askReplica has a node say how far its replica is.
func (s *Server) askReplica(req *http.Request, stream *catalog.Stream, r *Replica) {
	ctx, cancel := context.WithTimeout(req.Context(), figuresPatience)
	defer cancel()
	there, err := askFor[Stream](ctx, s, r.Node, &Asked{Method: http.MethodGet, Target: streamPath(stream), User: caller(req)})
	switch {
	case err != nil:
		r.Why = err.Error()
		return
	case there.FiguresOf == "":
		r.Why = there.Unknown
		return
	case there.Stopped != "":
		r.State, r.Why = replicaStopped, there.Stopped
	}
	damaged := uint64(there.DamagedSegments)
	r.CommittedLSN, r.NextOffset, r.DiskBytes, r.Damaged = &there.CommittedLSN, &there.NextOffset, &there.Bytes.Disk, &damaged
}

func stateOfReplica(s *catalog.Stream, r *catalog.Replica, up bool) string {
	switch {
	case !up:
		return replicaDown
	case r.Leaving:
		return replicaLeaving
	case r.Aside || !r.Voter:
		return replicaCatching
	case s.Leader.Node == r.Node:
		return replicaLeads
	}
	return replicaFollows
}

// addReplica makes a replica, with ?instead=NODE in the place of another.
func (s *Server) addReplica(w http.ResponseWriter, req *http.Request) error {
	stream, err := s.stream(req)
	if err != nil {
		return err
	}
	node, instead := pathName(req, "node"), req.URL.Query().Get("instead")
	if instead == "" {
		err = s.placement.AddReplica(req.Context(), stream.Incarnation, node)
	} else {
		err = s.placement.MoveReplica(req.Context(), stream.Incarnation, instead, node)
	}
	if err != nil {
		return s.lagging(req, stream, err)
	}
	s.log.Info("replica added", "stream", stream.Name, "vhost", stream.VHost, "node", node, "instead", instead, "by", caller(req))
	return s.answerReplicas(w, req)
}

// lagging adds to a refusal how far the replicas are that catch up.
func (s *Server) lagging(req *http.Request, stream *catalog.Stream, err error) error {
	if !slices.ContainsFunc(stream.Replicas, func(r catalog.Replica) bool { return r.Aside || !r.Voter }) {
		return err
	}
	for _, r := range s.replicasOf(req, stream) {
		if r.State == replicaCatching && r.Behind != nil {
			err = fmt.Errorf("%w; %s is %d chunks behind", err, r.Node, *r.Behind)
		}
	}
	return err
}

func (s *Server) removeReplica(w http.ResponseWriter, req *http.Request) error {
	stream, err := s.stream(req)
	if err != nil {
		return err
	}
	node := pathName(req, "node")
	if err := s.placement.RemoveReplica(req.Context(), stream.Incarnation, node); err != nil {
		return err
	}
	s.log.Info("replica removed", "stream", stream.Name, "vhost", stream.VHost, "node", node, "by", caller(req))
	return s.answerReplicas(w, req)
}

// answerReplicas says that a change has begun, and how replicas stand.
func (s *Server) answerReplicas(w http.ResponseWriter, req *http.Request) error {
	stream, err := s.stream(req)
	if err != nil {
		return err
	}
	writeJSON(w, http.StatusAccepted, s.replicasOf(req, stream))
	return nil
}

// balance evens out leaders, with ?what=all replicas too; ?dry_run=true only says
// what it would do.
func (s *Server) balance(w http.ResponseWriter, req *http.Request) error {
	q := req.URL.Query()
	what, dry := q.Get("what"), q.Get("dry_run")
	if what != "" && what != "leaders" && what != "all" || dry != "" && dry != "true" && dry != "false" {
		return fmt.Errorf("%w: what is leaders or all, dry_run true or false", ErrBadQuery)
	}
	b, err := s.placement.Balance(req.Context(), what == "all", dry == "true")
	if err != nil {
		return err
	}
	if dry != "true" {
		s.log.Info("balanced", "leaders", len(b.Leaders), "replicas", len(b.Replicas), "later", b.Later, "by", caller(req))
	}
	writeJSON(w, http.StatusOK, b)
	return nil
}
