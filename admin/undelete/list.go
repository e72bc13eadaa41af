package undelete

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/keeper"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// Path lists deleted streams. The calls that change them are below it.
	Path       = "/api/v1/deleted-streams"
	copiesPath = "/peer/deleted-streams/copies"

	copiesTimeout = 4 * time.Second
	// copiesBytesMax fits a request for catalog.DeletedMax streams.
	copiesBytesMax = 1 << 20
)

// List answers GET on Path.
type List struct {
	// KeepMS is how long a stream is kept that is deleted through this node now.
	KeepMS  int64    `json:"keep_ms"`
	Streams []Stream `json:"streams"` // oldest first
}

// Stream is a deleted stream that is still kept.
type Stream struct {
	VHost       string    `json:"vhost"`
	Name        string    `json:"name"`
	ID          string    `json:"id"` // its incarnation
	SuperStream string    `json:"super_stream,omitempty"`
	Deleted     time.Time `json:"deleted"`
	LeftMS      int64     `json:"left_ms"`
	DiskBytes   uint64    `json:"disk_bytes"` // of the largest copy
	// Copies names the nodes with a copy that counts, and Silent those that did not answer.
	Copies       []string `json:"copies"`
	Silent       []string `json:"silent"`
	CopiesNeeded int      `json:"copies_needed"`
}

type api struct {
	admin.Parts
	peers  *admin.Peers
	keeper *keeper.Keeper
}

// Extend adds the calls to a server that is not serving yet.
func Extend(server *admin.Server, parts admin.Parts, k *keeper.Keeper) {
	a := &api{parts, server.Peers, k}
	server.Extend(
		admin.NewRoute("GET", Path, admin.Tenant, a.list),
		admin.NewRoute("POST", Path+"/undelete", admin.Administrator, a.undelete),
		admin.NewRoute("POST", Path+"/purge", admin.Administrator, a.purge),
	)
	server.ExtendPeers(admin.NewRoute("POST", copiesPath, admin.Administrator, a.serveCopies))
}

func (a *api) list(r *admin.Request) (any, error) {
	query := r.URL.Query()
	excludes := func(key, value string) bool { return query.Has(key) && query.Get(key) != value }
	list := slices.DeleteFunc(r.View.DeletedStreams(), func(d *catalog.Deleted) bool {
		_, err := r.VHost(d.Stream.VHost)
		hidden := !r.SeesAll && (err != nil || d.Orphan)
		return hidden || excludes("vhost", d.Stream.VHost) || excludes("name", d.Stream.Name)
	})
	return List{r.View.KeepMillis(a.Config.UndeleteWindow.Milliseconds()), a.describe(r, list, false)}, nil
}

// describe asks the nodes for their copies. With hold, they keep them for an undelete.
func (a *api) describe(r *admin.Request, list []*catalog.Deleted, hold bool) []Stream {
	answers := a.askNodes(r, list, hold)
	streams := []Stream{}
	for _, d := range list {
		s := Stream{
			VHost: d.Stream.VHost, Name: d.Stream.Name, ID: d.Stream.Incarnation.String(), Deleted: time.UnixMilli(int64(d.At)).UTC(),
			LeftMS: a.keeper.Left(d).Milliseconds(), Copies: []string{}, Silent: []string{}, CopiesNeeded: d.Quorum(),
		}
		if len(d.Bindings) > 0 {
			s.SuperStream = d.Bindings[0].Super
		}
		for _, node := range d.Counting() {
			switch c, has := answers[node][d.Stream.Incarnation]; {
			case answers[node] == nil:
				s.Silent = append(s.Silent, string(node))
			case has && (!c.Aside || s.CopiesNeeded == 1):
				s.Copies, s.DiskBytes = append(s.Copies, string(node)), max(s.DiskBytes, c.Bytes)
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
func (a *api) askNodes(r *admin.Request, list []*catalog.Deleted, hold bool) map[protocol.NodeID]map[chunk.Incarnation]keeper.Copy {
	wanted := map[protocol.NodeID][]catalog.Deletion{}
	for _, d := range list {
		for _, node := range d.Counting() {
			wanted[node] = append(wanted[node], d.Deletion())
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), copiesTimeout)
	defer cancel()
	var asking sync.WaitGroup
	var mu sync.Mutex // guards answers
	answers := map[protocol.NodeID]map[chunk.Incarnation]keeper.Copy{}
	for node, streams := range wanted {
		if !a.Network.Up(node) {
			continue
		}
		asking.Go(func() {
			body, _ := json.Marshal(copiesRequest{streams, hold}) // numbers always encode
			copies, err := admin.Ask[[]keeper.Copy](ctx, a.peers, string(node), &admin.PeerRequest{Method: http.MethodPost, Target: copiesPath, User: r.User, Body: body})
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers[node] = map[chunk.Incarnation]keeper.Copy{}
			for _, c := range copies {
				answers[node][c.Stream] = c
			}
		})
	}
	asking.Wait()
	return answers
}

func (a *api) serveCopies(r *admin.Request) (any, error) {
	var q copiesRequest
	if err := r.ReadLenientJSON(&q, copiesBytesMax); err != nil {
		return nil, err
	}
	return a.keeper.Copies(q.Streams, q.Hold), nil
}
