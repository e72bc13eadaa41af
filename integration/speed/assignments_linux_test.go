package speed

import (
	"bytes"
	"crypto/rand"
	"flag"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/integration/harness"
)

var assignmentRounds = flag.Int("assignments", 0, "let TestAssignments run so many rebalances")

const (
	// assignmentBytes is what Kafka Streams sends for 500 tasks on 40 threads. They are random, so nothing can compress them.
	assignmentBytes = 500_000
	// creationPause lies between two timed creations of a stream, so that they fall anywhere in a rebalance.
	creationPause   = 37 * time.Millisecond
	creationsAtRest = 100
)

// TestAssignments lets a group's leader rebalance without a pause. It prints the peak size of the metadata's files, and
// how long it takes to create a stream meanwhile. A miss does not fail the test.
func TestAssignments(t *testing.T) {
	if *assignmentRounds == 0 {
		t.Skip("make bench OF=assignments runs this test")
	}
	t.Run("one node", func(t *testing.T) { measureAssignments(t, []*harness.Node{harness.Start(t, harness.WithKafka)}) })
	t.Run("three nodes", func(t *testing.T) {
		measureAssignments(t, harness.StartCluster(t, 3, harness.WithKafka, "--kafka-anonymous-user=guest").Nodes)
	})
}

func measureAssignments(t *testing.T, nodes []*harness.Node) {
	var peak int64
	created := 0
	create := func() (milliseconds float64) {
		time.Sleep(creationPause)
		for _, n := range nodes {
			peak = max(peak, folderBytes(filepath.Join(n.DataDir, raftstore.Folder)))
		}
		created++
		n := nodes[created%len(nodes)]
		began := time.Now()
		harness.Must(t, n.Call("POST", "/api/v1/streams", admin.CreateStream{Name: fmt.Sprint("timed-", created)}, nil))
		return time.Since(began).Seconds() * 1000
	}
	var atRest, meanwhile []float64
	for range creationsAtRest / 2 {
		atRest = append(atRest, create())
	}
	began := time.Now()
	done := make(chan error, 1)
	go func() { done <- rebalance(t, nodes[0], *assignmentRounds) }()
	for len(done) == 0 {
		meanwhile = append(meanwhile, create())
	}
	harness.Must(t, <-done)
	took := time.Since(began)
	for range creationsAtRest / 2 {
		atRest = append(atRest, create())
	}
	printRatio(t, "the metadata's files at their peak, in MB", []float64{float64(peak) / 1e6}, "≤", 100,
		fmt.Sprintf("%d rebalances in %.0f s", *assignmentRounds, took.Seconds()))
	printRatio(t, "the time to create a stream, to that at rest", []float64{Median(meanwhile) / Median(atRest)}, "≤", 2,
		fmt.Sprintf("medians of %.1f and %.1f ms, p99 of %.1f and %.1f ms", Median(meanwhile), Median(atRest), Quantile(meanwhile, 0.99), Quantile(atRest, 0.99)))
}

// rebalance is the only member of a group, which joins and assigns again and again.
func rebalance(t *testing.T, n *harness.Node, rounds int) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(n.Kafka))
	if err != nil {
		return err
	}
	defer c.Close()
	join := &kmsg.JoinGroupRequest{
		Group: "app", InstanceID: new("only"), SessionTimeoutMillis: 45_000, RebalanceTimeoutMillis: 45_000,
		ProtocolType: "connect", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "default"}},
	}
	assignment := make([]byte, assignmentBytes)
	for range rounds {
		joined, err := join.RequestWith(t.Context(), c)
		if err != nil || joined.ErrorCode != 0 {
			return fmt.Errorf("join: %+v, %w", joined, err)
		}
		join.MemberID = joined.MemberID
		_, _ = rand.Read(assignment)
		sync := &kmsg.SyncGroupRequest{
			Group: join.Group, MemberID: joined.MemberID, Generation: joined.Generation,
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: assignment}},
		}
		synced, err := sync.RequestWith(t.Context(), c)
		if err != nil {
			return err
		}
		if !bytes.Equal(synced.MemberAssignment, assignment) {
			return fmt.Errorf("sync: code %d, with other bytes than the assignment", synced.ErrorCode)
		}
	}
	return nil
}

// folderBytes leaves out the files that go while it counts.
func folderBytes(folder string) (total int64) {
	_ = filepath.Walk(folder, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			total += info.Size()
		}
		return nil
	})
	return total
}
