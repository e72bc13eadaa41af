package clients

// Kafka Streams gives a repartition topic no retention, and purges what it has processed with DeleteRecords.

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const (
	repartitionTopic       = streamsID + "-keys-repartition"
	repartitionRecordBytes = 8000    // PADDING of kafka-streams/Program.java
	streamsSegmentBytes    = 1 << 20 // the least that Kafka allows
	// repartitionBytesMax allows each partition its newest segment, and one that is not yet processed to its end.
	repartitionBytesMax = 2 * streamsPartitions * streamsSegmentBytes
)

// wantRepartitionBounded waits, under load, until no node keeps more than a third of what the topic has received.
func (r *streamsRun) wantRepartitionBounded() {
	r.t.Helper()
	r.wantRepartitionBoundedOn(r.nodes, "node")
}

func (r *streamsRun) wantRepartitionBoundedOn(nodes []countingNode, kind string) {
	r.t.Helper()
	var written int64
	var kept []int64
	rig.Retry(r.t, countedWithin, func() error {
		written = int64(r.producer.sent()) * repartitionRecordBytes
		kept = r.repartitionBytes(nodes)
		if written < 3*repartitionBytesMax || slices.Min(kept) == 0 || slices.Max(kept) > repartitionBytesMax {
			return fmt.Errorf("the nodes keep %v of the %d bytes of %s, want at most %d", kept, written, repartitionTopic, repartitionBytesMax)
		}
		return nil
	})
	r.t.Logf("FIGURE %s: a %s keeps at most %.1f MB of the repartition topic's %.1f MB", r.t.Name(), kind, rig.MB(slices.Max(kept)), rig.MB(written))
}

// awaitPurgeBeyondEnd waits until records that are yet to come have left the disks, in each partition.
func (r *streamsRun) awaitPurgeBeyondEnd() {
	r.t.Helper()
	for partition := range streamsPartitions {
		path := fmt.Sprint("/api/v1/streams/%2F/", repartitionTopic, "-", partition)
		end := rig.GetJSON[admin.Stream](r.t, r.millrace.Nodes[0], path).NextOffset
		rig.Within(r.t, "the application purges the records of an outage", countedWithin, func() bool {
			return rig.GetJSON[admin.Retention](r.t, r.millrace.Nodes[0], path+"/retention").FirstOffset > end
		})
	}
}

// wantRepartitionPurged waits until each partition of an idle application's topic starts at its end.
func (r *streamsRun) wantRepartitionPurged() {
	r.t.Helper()
	const latest, earliest = -1, -2
	rig.Retry(r.t, countedWithin, func() error {
		starts, startsErr := r.repartitionOffsets(earliest)
		ends, endsErr := r.repartitionOffsets(latest)
		if err := errors.Join(startsErr, endsErr); err != nil {
			return err
		}
		if kept := r.repartitionBytes(r.nodes); starts != ends || slices.Max(kept) > repartitionBytesMax {
			return fmt.Errorf("%s starts at %v and ends at %v, and the nodes keep %v bytes", repartitionTopic, starts, ends, kept)
		}
		r.t.Logf("FIGURE %s: the repartition topic starts at its end, %v", r.t.Name(), ends)
		return nil
	})
}

func (r *streamsRun) repartitionOffsets(timestamp int64) (offsets [streamsPartitions]int64, err error) {
	topic := kmsg.ListOffsetsRequestTopic{Topic: repartitionTopic}
	for partition := range int32(streamsPartitions) {
		topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: timestamp})
	}
	answer, err := (&kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{topic}}).RequestWith(r.t.Context(), r.producer.client)
	if err != nil {
		return offsets, err
	}
	for _, p := range answer.Topics[0].Partitions {
		offsets[p.Partition] = p.Offset
		err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
	}
	return offsets, err
}

// repartitionBytes returns the size of the topic's files on each node.
func (r *streamsRun) repartitionBytes(nodes []countingNode) (sizes []int64) {
	for _, n := range nodes {
		var size int64
		for partition := range streamsPartitions {
			files, err := filepath.Glob(r.filesOf(n, fmt.Sprint(repartitionTopic, "-", partition)))
			harness.Must(r.t, err)
			for _, file := range files {
				if info, err := os.Stat(file); err == nil { // or else it has just been deleted
					size += info.Size()
				}
			}
		}
		sizes = append(sizes, size)
	}
	return sizes
}

// filesOf returns a pattern for a partition's files on a node. It leaves out Kafka's indexes, which are sparse.
func (r *streamsRun) filesOf(node countingNode, partition string) string {
	if n, ok := node.(*harness.Node); ok {
		described := rig.GetJSON[admin.Stream](r.t, n, "/api/v1/streams/%2F/"+partition)
		return filepath.Join(n.DataDir, "streams", fmt.Sprint("*-", described.Incarnation), "*")
	}
	return filepath.Join(node.(*controlNode).DataDir, partition, "*.log*")
}
