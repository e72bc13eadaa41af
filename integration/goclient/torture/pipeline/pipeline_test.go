package pipeline

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/rig"
)

// Each program is killed while the others work. Then all programs of a kind are shut down, and at
// last all are killed at once.
func TestPipeline_restarts(t *testing.T) {
	t.Parallel()
	s := startScenario(t, 3)
	for _, program := range s.supervisors {
		program.stop(errKilled)
		program.start()
		s.flow()
	}
	for _, kind := range []trait{publisher, worker, sink} {
		s.stop(kind, errShutdown)
		s.start(kind)
		s.flow()
	}
	s.stop(everyone, errKilled)
	s.finish()
}

// First the sinks and then the workers stay away until their next messages are only in the bucket.
func TestPipeline_tieredStorage(t *testing.T) {
	t.Parallel()
	args := append(bucketArgs(t.TempDir()), "--bucket-local-max-age", "1s")
	s := startScenario(t, 1, append(args, rig.RetainOften...)...)
	s.stop(sink, errShutdown)
	s.site.evictNew(invoices)
	s.stop(worker, errKilled)
	s.site.evictNew(partitions...)
	s.finish()
}

// evictNew waits for new messages in some streams, and then until those have left the disk.
func (s *site) evictNew(streams ...string) {
	const partBytesMin = 256 << 10 // fewer bytes get no part of their own, and so stay on the disk
	ends := s.awaitNew(streams...)
	for _, stream := range streams {
		for range 2 { // the first part may end inside a segment
			s.publish(stream, strings.Repeat(".", partBytesMin))
		}
	}
	s.await("has unread history", streams, func(now admin.Stream) bool { return now.History.Messages > ends[now.Name] })
}

// One command removes two of three nodes. Groups need the metadata, so they show whether it has kept its quorum.
func TestPipeline_shrinkToOneNode(t *testing.T) {
	t.Parallel()
	s := startScenario(t, 3)
	nodes := s.site.cluster.Nodes
	s.site.lead(nodes[0], Streams...)
	s.site.Run("replica count --all 1 --yes") // empty nodes depart at the same moment
	s.site.await("has one replica", Streams, func(now admin.Stream) bool { return len(now.Replicas) == 1 })
	s.site.Run("cluster remove --yes --wait --timeout 2m", nodes[1].Name, nodes[2].Name)
	for _, n := range nodes[1:] {
		n.Kill()
	}
	s.stop(consumer, errKilled)
	s.finish()
}
