package admin

import (
	"context"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/hosting"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file and streams_undelete.go list, bring back and purge deleted streams.
//
// The catalog decides whether names and limits allow an undelete. A call also asks the
// nodes for their copies, so that it refuses a stream that could not elect a leader.

const (
	// DeletedPath lists deleted streams. The calls that change them are below it.
	DeletedPath = "/api/v1/deleted-streams"
	copiesPath  = "/peer/deleted-streams/copies"

	copiesTimeout = 4 * time.Second
	// copiesBytesMax bounds a request that asks a node about its copies. It fits twice as many deleted streams as the
	// catalog keeps (catalog.DeletedMax).
	copiesBytesMax = 1 << 20
)

// DeletedList answers GET on DeletedPath.
type DeletedList struct {
	// KeepMS is how long a stream is kept that is deleted through this node now.
	KeepMS int64 `json:"keep_ms"`
	// BucketKeepMS is how long the bucket keeps the messages of a deleted stream, if there is a bucket.
	BucketKeepMS int64           `json:"bucket_keep_ms,omitempty"`
	Streams      []DeletedStream `json:"streams"` // oldest first
}

// DeletedStream is a deleted stream that is still kept.
type DeletedStream struct {
	VHost       string `json:"vhost"`
	Name        string `json:"name"`
	ID          string `json:"id"` // tells it from other streams of that name
	SuperStream string `json:"super_stream,omitempty"`
	// SuperPartitions is how many partitions SuperStream had, if it was deleted too. SuperCreated then tells it from others of its name.
	SuperPartitions int       `json:"super_partitions,omitempty"`
	SuperCreated    time.Time `json:"super_created,omitzero"`
	Deleted         time.Time `json:"deleted"`
	DeletedBy       string    `json:"deleted_by,omitempty"` // the user, if known
	LeftMS          int64     `json:"left_ms"`
	DiskBytes       uint64    `json:"disk_bytes"` // of the largest copy
	// Copies names the nodes with a copy that counts towards the quorum, and Silent those that did not answer.
	Copies       []string `json:"copies"`
	Silent       []string `json:"silent"`
	CopiesNeeded int      `json:"copies_needed"`
	// SurvivesRemoval means that the stream is still kept after any one node is removed.
	SurvivesRemoval bool `json:"survives_removal,omitempty"`
	// MaxAgeMS is the max-age that the stream gets back. Only an undelete answers with it.
	MaxAgeMS int64 `json:"max_age_ms,omitempty"`
}

type deletedAPI struct {
	Parts
	peers  *Peers
	keeper *hosting.Keeper
}

// ServeDeleted adds the calls to a server that is not serving yet.
func ServeDeleted(server *Server, parts Parts, k *hosting.Keeper) {
	a := &deletedAPI{parts, server.Peers, k}
	server.Extend(
		NewRoute("GET", DeletedPath, Tenant, a.list),
		NewRoute("POST", DeletedPath+"/undelete", Administrator, a.undelete).PreviewsByBody(),
		NewRoute("POST", DeletedPath+"/purge", Administrator, a.purge).PreviewsByBody(),
	)
	server.ExtendPeers(NewRoute("POST", copiesPath, Administrator, a.serveCopies), NewRoute("POST", erasePath, Administrator, a.serveErase))
	server.deleted = a
}

func (a *deletedAPI) list(r *Request) (any, error) {
	query := r.URL.Query()
	excludes := func(key, value string) bool { return query.Has(key) && query.Get(key) != value }
	list := slices.DeleteFunc(r.View.DeletedStreams(), func(d *catalog.Deleted) bool {
		_, err := r.VHost(d.Stream.VHost)
		hidden := !r.SeesAll && (err != nil || d.Orphan)
		return hidden || excludes("vhost", d.Stream.VHost) || excludes("name", d.Stream.Name)
	})
	return DeletedList{a.Config.UndeleteWindow.Milliseconds(), r.View.BucketKeepMillis(), a.describe(r, list, false)}, nil
}

// describe returns the API's form of deleted streams, for which it asks the nodes which copies they still have. If
// hold is set, the nodes keep those copies for a while, so that an undelete can use them.
func (a *deletedAPI) describe(r *Request, list []*catalog.Deleted, hold bool) []DeletedStream {
	answers := a.askNodes(r, list, hold)
	streams := []DeletedStream{}
	for _, d := range list {
		s := DeletedStream{
			VHost: d.Stream.VHost, Name: d.Stream.Name, ID: d.Stream.Incarnation.String(), Deleted: time.UnixMilli(int64(d.At)).UTC(),
			LeftMS: a.keeper.Left(d).Milliseconds(), Copies: []string{}, Silent: []string{}, CopiesNeeded: d.Quorum(),
			SurvivesRemoval: d.SurvivesRemoval(), DeletedBy: d.By,
		}
		if places := d.FormerPartitions(); len(places) > 0 && !isRenamed(d, places[0].Super) {
			s.SuperStream = places[0].Super
			s.SuperPartitions = places[0].Of
			s.SuperCreated = timeOf(places[0].Created)
		} else if len(d.Partitions) > 0 {
			s.SuperStream = d.Partitions[0].Super
		}
		for _, node := range d.Counting() {
			switch c, has := answers[node][d.Stream.Incarnation]; {
			case answers[node] == nil:
				s.Silent = append(s.Silent, string(node))
			case has && (!c.NonVoting || s.CopiesNeeded == 1):
				s.Copies = append(s.Copies, string(node))
				s.DiskBytes = max(s.DiskBytes, c.Bytes)
			}
		}
		streams = append(streams, s)
	}
	return streams
}

type copiesRequest struct {
	Streams []catalog.Deletion `json:"streams"`
	Hold    bool               `json:"hold"`
}

// askNodes returns the copies of each node that answers.
func (a *deletedAPI) askNodes(r *Request, list []*catalog.Deleted, hold bool) map[protocol.NodeID]map[chunk.Incarnation]hosting.KeptCopy {
	wanted := map[protocol.NodeID][]catalog.Deletion{}
	for _, d := range list {
		for _, node := range d.Counting() {
			wanted[node] = append(wanted[node], d.Deletion())
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), copiesTimeout)
	defer cancel()
	var running []string
	for node := range wanted {
		if a.Network.Up(node) {
			running = append(running, string(node))
		}
	}
	answers := map[protocol.NodeID]map[chunk.Incarnation]hosting.KeptCopy{}
	for _, part := range inParallel(running, func(node string) ([]hosting.KeptCopy, error) {
		return Post[[]hosting.KeptCopy](ctx, a.peers, node, copiesPath, r.User, copiesRequest{wanted[protocol.NodeID(node)], hold})
	}) {
		if part.err != nil {
			continue
		}
		copies := map[chunk.Incarnation]hosting.KeptCopy{}
		for _, c := range part.value {
			copies[c.Stream] = c
		}
		answers[protocol.NodeID(part.node)] = copies
	}
	return answers
}

func (a *deletedAPI) serveCopies(r *Request) (any, error) {
	var q copiesRequest
	if err := r.ReadLenientJSON(&q, copiesBytesMax); err != nil {
		return nil, err
	}
	return a.keeper.Copies(q.Streams, q.Hold), nil
}
