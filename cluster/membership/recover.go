package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
)

// Recovery describes what remains if one node continues alone.
type Recovery struct {
	Node    protocol.NodeID   `json:"node"`
	Cluster string            `json:"cluster"`
	GivenUp []protocol.NodeID `json:"given_up"` // nodes
	// Kept counts the streams with a replica on the node. Lost names the others.
	Kept int      `json:"kept_streams"`
	Lost []string `json:"lost_streams"`
	// Catalog is the metadata before the recovery.
	Catalog *catalog.State `json:"-"`
}

// PlanRecovery tells what Recover would do with the data directory of a stopped node.
func PlanRecovery(dir string) (_ Recovery, err error) {
	id, store, err := openForRecovery(dir)
	if err != nil {
		return Recovery{}, err
	}
	defer func() { err = errors.Join(err, store.Close(), identity.KeepOwner(dir)) }()
	state, err := metaraft.Replay(store)
	if err != nil {
		return Recovery{}, err
	}
	r := Recovery{Node: id.Node, Cluster: id.Cluster, GivenUp: []protocol.NodeID{}, Lost: []string{}, Catalog: state}
	for n := range state.Nodes() {
		if n.ID != id.Node {
			r.GivenUp = append(r.GivenUp, n.ID)
		}
	}
	for s := range state.Streams() {
		if _, here := s.Replica(id.Node); here {
			r.Kept++
		} else {
			r.Lost = append(r.Lost, s.Name)
		}
	}
	slices.Sort(r.Lost)
	return r, nil
}

// Recover makes a stopped node the only member of its cluster, after a majority of the voters was lost for
// good. Every entry in its log counts as committed. At the next start the catalog drops the other nodes,
// and every stream without a replica on this one. The other nodes must never return with their old data.
// gaps replaces the offset gaps of some streams.
func Recover(dir string, gaps map[chunk.Incarnation]chunk.Holes) (err error) {
	id, store, err := openForRecovery(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close(), identity.KeepOwner(dir)) }()
	// Mark the identity first, so that the node can't start as an ordinary member after an
	// interrupted recovery. Recover can be repeated.
	id.Recovered = true
	id.Together = false
	id.Joining = false
	id.Founding = false
	id.Pledge = noPledge
	if err := id.Write(dir); err != nil {
		return err
	}
	// No lost node remembers this generation or a later one, so none can call the directory an old copy.
	generations := identity.OpenGenerations(dir)
	if err := generations.Advance(id.Disk, generationNow(), generations.Missed(), func() error { return nil }); err != nil {
		return err
	}
	if err := metaraft.ForceAlone(store, id.Node, gaps); err != nil {
		return err
	}
	return errors.Join(identity.RemoveAddressBook(dir), vfs.OS{}.SyncDir(dir))
}

func openForRecovery(dir string) (identity.Identity, *raftstore.Store, error) {
	id, err := identity.Load(dir)
	if err == nil {
		err = id.Check(dir, id.Node)
	}
	if err != nil {
		return id, nil, err
	}
	if id.Cluster == "" {
		return id, nil, fmt.Errorf("%w: node %q is in no cluster yet; there is nothing to recover", identity.ErrMismatch, id.Node)
	}
	s, err := raftstore.Open(dir, hclog.NewNullLogger(), func(error) {}) // a failed write also returns its error
	return id, s, err
}

// finishRecovery drops the other nodes from the catalog, at the first start after Recover.
func (l *Local) finishRecovery(ctx context.Context) error {
	if err := l.Raft.AwaitLeading(ctx); err != nil {
		return err
	}
	before := l.Raft.View()
	if err := l.Raft.Do(ctx, &catalog.GiveUpNodes{Keep: l.Node}); err != nil {
		return err
	}
	for s := range before.Streams() {
		if _, kept := l.Raft.View().Incarnation(s.Incarnation); !kept {
			l.Log.Error("a stream is lost: no replica of it was on this node", "stream", s.Name, "vhost", s.VHost)
		}
	}
	return nil
}
