//go:build cases

package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/kafkaforms"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/tracking"
)

const offsetMetadataTooLarge = 12

var fullMetadata = strings.Repeat("m", tracking.MetadataLengthMax)

// annotated is a commit with metadata, in partition 0 of the topic orders.
func annotated(group string, offset int64, metadata string) *kmsg.OffsetCommitRequest {
	q := commit(group, "orders", offset)
	q.Topics[0].Partitions[0].Metadata = &metadata
	return q
}

func TestCommitMetadata_staysWithItsOffset(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", "a", "b", "c", "d")
	stream := rig.Dial(t, n)
	for _, row := range []struct {
		offset int64
		then   func()
		want   string
	}{
		{offset: 0, want: "0:note"},
		{offset: 1, want: "1:note"},
		{offset: 2, then: func() { c.want(0, annotated("app", 2, ":other")) }, want: "2:other"},
		{offset: 2, then: func() { c.want(0, annotated("app", 2, ":a\xff")) }, want: "2:a\ufffd"},
		{offset: 2, then: func() { c.want(0, commit("app", "orders", 2)) }, want: "2"},
		{offset: 2, then: func() { c.want(offsetMetadataTooLarge, annotated("app", 3, fullMetadata+"m")) }, want: "2:note"},
		{offset: earliest, want: "0"},
		{offset: 2, then: func() { run(t, n, "tracking set orders-0 app 1 --yes") }, want: "2"},
		{offset: 2, want: "3", then: func() {
			harness.Must(t, stream.StoreOffset("app", "orders-0", 2))
			_, err := stream.QueryOffset(bounded(t), "app", "orders-0") // follows the store
			harness.Must(t, err)
		}},
		{offset: 0, then: func() { run(t, n, "stream trim orders-0 --all --yes") }, want: "4"},
	} {
		c.want(0, annotated("app", row.offset, ":note"))
		if row.then != nil {
			row.then()
		}
		same(t, fmt.Sprint("K4: after a commit of ", row.offset), c.allPositions("app"), "orders/0="+row.want)
	}

	c.want(0, annotated("app", 4, fullMetadata))
	n.Kill()
	n.Restart()
	c = dial(t, n)
	c.await(0, offsetFetch("app", "orders", 0))
	same(t, "K4: after a crash", c.allPositions("app"), "orders/0=4"+fullMetadata)
}

func TestCommitMetadata_limits(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	for i := range tracking.LargeMetadataBytesMax / len(fullMetadata) {
		c.want(0, annotated(fmt.Sprint("gone", i), 2, fullMetadata))
	}
	c.want(offsetMetadataTooLarge, annotated("app", 2, fullMetadata))
	awaitLog(t, n, "have used up", "group=app")
	c.want(0, annotated("app", 2, fullMetadata[:tracking.SmallMetadataLengthMax]))

	// These queue up behind the first, and the refused one must not fail the others.
	queued := []kmsg.Request{commit("other", "orders", 2), annotated("app", 3, "a"), annotated("app", 4, "b"), annotated("app", 5, fullMetadata)}
	c.send(queued...)
	for i, code := range []int16{0, 0, 0, offsetMetadataTooLarge} {
		same(t, fmt.Sprint("the code of queued commit ", i), codeOf(c.receive(queued[i])), code)
	}
	same(t, "K4: after them", c.allPositions("app"), "orders/0=4b")

	remedy := rig.AwaitProblem(t, n, "commit_metadata_full")
	remedy.Run("tracking list orders-0 -o json", `"metadata_bytes": 4096`)
	run(t, n, "tracking delete orders-0 gone0 --yes")
	remedy.Ends()
	c.want(0, annotated("app", 2, fullMetadata))

	// A request of 20 KB must not get an answer of 20 MB.
	c.want(0, offsetFetch("app", "orders", make([]int32, 4096)...))
	refused := c.want(offsetMetadataTooLarge, offsetFetch("app", "orders", make([]int32, 4097)...)).(*kmsg.OffsetFetchResponse)
	hasOffset := func(p kmsg.OffsetFetchResponseTopicPartition) bool { return p.ErrorCode == 0 }
	same(t, "a partition looks answered", slices.ContainsFunc(refused.Topics[0].Partitions, hasOffset), false)

	// The groups of one request share that limit. One that does not fit may ask again.
	c.want(0, annotated("small", 2, "m"))
	repeated := func(group string, times int) kmsg.OffsetFetchRequestGroup {
		return kafkaforms.Group(group, offsetFetch(group, "orders", make([]int32, times)...).Topics)
	}
	var answers []string
	q := &kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{
		repeated("gone1", 4097), repeated("app", 4090), repeated("gone2", 7), kafkaforms.Group("small", nil),
	}}
	for _, g := range c.ask(q).(*kmsg.OffsetFetchResponse).Groups {
		answers = append(answers, fmt.Sprint(g.ErrorCode, " with ", len(g.Topics)))
	}
	same(t, "the groups' codes and topics", fmt.Sprint(answers), "[12 with 1 0 with 1 14 with 0 0 with 1]")
}

func TestCommitMetadata_isDroppedByPacedCommits(t *testing.T) {
	n, c := start(t, "--kafka-commits=paced")
	c.create("orders", 1)
	for _, offset := range []int64{5, 1, 7} {
		c.want(0, annotated("app", offset, fullMetadata+"m"))
		c.wantPosition("app", "orders", offset)
	}
	before := metric(t, n, "shared_log_syncs_total")
	const commits = 200
	for i := range int64(commits) {
		c.want(0, annotated("app", 10+i, "note"))
	}
	if syncs := metric(t, n, "shared_log_syncs_total") - before; syncs > commits/2 {
		t.Errorf("%d paced commits took %d syncs", commits, syncs)
	}

	c.want(0, commit("new", "orders", 3)) // a first commit is durable
	n.Kill()
	n.Restart()
	dial(t, n).wantPosition("new", "orders", 3)
}

func TestCommitMetadata_doesNotOutlastPacedCommits(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.want(0, annotated("app", 10, ":done"))
	for _, commits := range []string{"paced", "synced"} {
		n.Stop()
		n.AddArgs("--kafka-commits=" + commits)
		n.Restart()
		c = dial(t, n)
		c.await(0, offsetFetch("app", "orders", 0))
		c.wantPosition("app", "orders", 10)
		c.want(0, commit("app", "orders", 10))
	}
}
