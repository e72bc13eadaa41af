package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// Finish ends a run after its last fault is repaired. It waits until every client works again,
// stops the clients, and reads every replica through its node. Then it kills the nodes and reads
// their files. The cluster's Nodes must be exactly its members. All failures go into the history.
func (w *Workload) Finish() {
	w.SetNodes(w.cluster.Nodes)
	w.finishing.Store(true)
	repaired := w.recorder.Now()
	var all sync.WaitGroup
	for name, succeeded := range w.succeeded {
		all.Go(func() {
			w.await(name, func() error {
				if last := time.Duration(succeeded.Load()); last < repaired {
					return fmt.Errorf("its last success was at %v", last.Round(time.Millisecond))
				}
				return nil
			})
		})
	}
	all.Wait()
	w.Stop()
	if w.table != nil {
		all.Go(w.finishTable)
	}
	settled := make([]admin.Stream, len(streams))
	for i, s := range streams {
		all.Go(func() {
			w.await("replicas of "+s.Name, func() error { return w.settle(s.Name, &settled[i]) })
			for _, n := range *w.nodes.Load() {
				if slices.Contains(settled[i].Replicas, n.name) {
					all.Go(func() { w.await("reading "+s.Name+" on "+n.name, func() error { return w.readReplica(n, s) }) })
				}
			}
		})
	}
	all.Wait()
	for _, n := range w.cluster.Nodes {
		n.Pause() // otherwise the survivors of the first kill would elect leaders
	}
	for _, n := range w.cluster.Nodes {
		n.Kill()
		w.readDisk(n, settled)
	}
	w.recordParts() // the nodes went on uploading and evicting after Stop
}

// await retries until the attempt succeeds or the timeout expires, and records how long that took.
func (w *Workload) await(what string, attempt func() error) {
	r := history.Recovery{What: what, Start: w.recorder.Now()}
	for err := attempt(); err != nil; err = attempt() {
		if w.recorder.Now()-r.Start > w.Timeout {
			r.Error = err.Error()
			break
		}
		time.Sleep(200 * time.Millisecond)
	}
	r.End = w.recorder.Now()
	w.recorder.Record(history.Event{Recovery: &r})
}

// settle returns nil if the stream has a leader, and its replicas are whole and have written
// everything. It keeps the latest description in latest.
func (w *Workload) settle(stream string, latest *admin.Stream) error {
	var leader admin.Stream
	if err := w.randomNode().get("/api/v1/streams/%2F/"+stream, &leader); err != nil {
		return err
	}
	moved := latest.CommittedLSN != leader.CommittedLSN
	*latest = leader
	if !leader.Leads {
		return errors.New("the stream has no leader")
	}
	if moved || leader.StoredOffsetsPending > 0 || slices.ContainsFunc(leader.Followers, func(f admin.Follower) bool { return f.Behind > 0 }) {
		return fmt.Errorf("%d offsets are pending, and the followers are %+v", leader.StoredOffsetsPending, leader.Followers)
	}
	for _, n := range *w.nodes.Load() {
		if !slices.Contains(leader.Replicas, n.name) {
			continue
		}
		s, err := w.sample(n, stream)
		if err != nil {
			return err
		}
		if s.CommittedLSN != leader.CommittedLSN || s.DamagedSegments > 0 {
			return fmt.Errorf("%s is at chunk %d of %d, with %d damaged segments", n.name, s.CommittedLSN, leader.CommittedLSN, s.DamagedSegments)
		}
	}
	return nil
}

// readReplica reads all messages of a replica, and asks its node for the stream's tracking.
func (w *Workload) readReplica(n node, stream *history.Stream) error {
	stats, err := w.sample(n, stream.Name)
	if err != nil {
		return err
	}
	s := &session{Workload: w, id: w.ids.Add(1), client: history.Final, stream: stream}
	conn, err := s.dialNode(n, 5*timeout)
	if err != nil {
		return err
	}
	defer conn.Abort()
	if stats.Messages > 0 {
		ctx, complete := context.WithCancel(context.Background())
		defer complete()
		s.subscribing(0, "", "")
		err = s.consume(ctx, conn, client.ConsumerConfig{Offset: wire.FromOffset(0), Credit: 100, StoredChunks: true, Deliver: func(d *client.Delivery) {
			if s.delivered(d, false) >= stats.NextOffset {
				complete()
			}
		}}, w.Timeout/2)
		if ctx.Err() == nil {
			return errors.Join(fmt.Errorf("the subscription did not reach offset %d", stats.NextOffset), err)
		}
	}
	var errs []error
	for _, reference := range []string{"single", "shared", "contended", ackedReference, "named publisher of " + stream.Name} {
		errs = append(errs,
			s.ask(history.Query, reference, func() (uint64, error) { return queryOffset(conn, reference, stream.Name) }),
			s.ask(history.Sequence, reference, func() (uint64, error) { return conn.QuerySequence(context.Background(), reference, stream.Name) }))
	}
	return errors.Join(errs...)
}

// readDisk records the replicas that a stopped node should have.
func (w *Workload) readDisk(n *harness.Node, settled []admin.Stream) {
	disks, err := harness.ReadDisk(w.t, n.DataDir)
	for _, s := range settled {
		if !slices.Contains(s.Replicas, n.Name) {
			continue
		}
		r := &history.Replica{Problem: errors.Join(errors.New("the replica is missing"), err).Error()}
		if d := disks[s.Incarnation]; d != nil {
			// A leader with an age limit starts segments by itself, so the kill can meet a control
			// chunk in flight. Offsets, digest and tracking are still compared up to the very end.
			d.Tail.LSN = min(d.Tail.LSN, chunk.LSN(s.CommittedLSN))
			r = replicaOf(d)
		}
		r.Stream = s.Name
		r.Node = n.Name
		w.recorder.Record(history.Event{Replica: r})
	}
}

func replicaOf(d *harness.Disk) *history.Replica {
	r := &history.Replica{
		First: uint64(d.First), Next: uint64(d.Next), Tail: fmt.Sprint(d.Tail, d.Digest), PackedChunks: d.PackedChunks,
		Offsets: map[string]uint64{}, Sequences: map[string]uint64{}, Kafka: map[string]string{},
	}
	for _, line := range d.Chunks {
		r.Chunks = append(r.Chunks, chunkOf(line))
	}
	for reference, stored := range d.Offsets {
		r.Offsets[reference] = uint64(stored.Offset)
		if stored.Metadata != "" {
			r.Kafka[reference] = stored.Metadata
		}
	}
	for reference, sequence := range d.Publishers {
		r.Sequences[reference] = sequence.Last
		if sequence.Batches.Len() > 0 {
			r.Kafka[reference] = fmt.Sprint(sequence.Batches)
		}
	}
	if d.Problem != nil {
		r.Problem = d.Problem.Error()
	}
	return r
}
