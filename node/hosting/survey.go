package hosting

import (
	"context"
	"errors"
	"math"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/tracking"
)

// Survivor is what a stopped node has of a stream.
type Survivor struct {
	Stream  *catalog.Stream
	Remains protocol.Remains
	// Consumers names those that have a stored offset.
	Consumers []string
	// Err says why the replica can't be opened. Remains then describes an empty one.
	Err error
}

// Survey returns what the next start of a stopped node will find of each stream that is placed on it.
// It opens the replicas on an overlay, so it changes no file.
func Survey(ctx context.Context, dir string, node protocol.NodeID, view *catalog.State) (list []Survivor, _ error) {
	store, err := segstore.NewStore(segstore.Options{Dir: "/", FS: offline.Overlay(vfs.OS{}, dir)})
	if err != nil {
		return nil, err
	}
	replicas := replication.NewNode(replication.Config{ID: node, Store: store, CompactBytesPerSecond: -1})
	for vhost := range view.VHosts() {
		for s := range view.StreamsOf(vhost.Name) {
			if s.HasReplica(node) && ctx.Err() == nil {
				found := Survivor{Stream: s, Remains: protocol.Remains{Report: protocol.Report{Node: node, NonVoting: true, Damaged: true}}}
				found.Err = found.read(ctx, replicas)
				list = append(list, found)
			}
		}
	}
	return list, errors.Join(ctx.Err(), replicas.Close(context.WithoutCancel(ctx)), store.Close())
}

func (v *Survivor) read(ctx context.Context, replicas *replication.Node) error {
	s := v.Stream
	// The node's own caps are unknown here, and lower ones would hide consumers.
	log := segstore.Config{FirstOffset: s.Origin.FirstOffset, Caps: tracking.Caps{Offsets: math.MaxInt32, Publishers: math.MaxInt32}}
	replica, err := replicas.Open(replication.Stream{Incarnation: s.Incarnation, Name: LogName(s.VHost, s.Name), Settings: replication.Settings{Log: log}}, false)
	if err != nil {
		return err
	}
	defer func() { _ = replicas.Drop(ctx, s.Incarnation) }() // this only frees memory
	remains, err := replica.Remains(ctx)
	if !remains.Consistent() { // that holds even if it can't lead, as in the middle of a refill
		v.Remains.Horizon = remains.Horizon
	}
	if err != nil {
		return err
	}
	v.Remains = remains
	points := make(chan *replication.RestorePoint, 1)
	replica.BeginCopy(true, func(_ replication.Copy, point *replication.RestorePoint, _ error) { points <- point })
	if point := <-points; point != nil {
		for _, o := range point.Offsets {
			v.Consumers = append(v.Consumers, o.Name)
		}
	}
	return nil
}
