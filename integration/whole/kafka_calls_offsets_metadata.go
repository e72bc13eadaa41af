package whole

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/client"
)

// This file checks the parts of K4 and K14 that concern a commit's metadata.

// commitWith commits without a member.
func (c *trialConn) commitWith(group string, at partitionOffset, metadata *string) error {
	q := commitRequest(group, at)
	q.RetentionTimeMillis = -1
	q.Topics[0].Partitions[0].Metadata = metadata
	return kerr.ErrorForCode(exchange[*kmsg.OffsetCommitResponse](c, q).Topics[0].Partitions[0].ErrorCode)
}

func (c *trialConn) expectPosition(after, group string, at partitionOffset, metadata string) {
	q := &kmsg.OffsetFetchRequest{Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: at.partition.topic, Partitions: []int32{at.partition.number}}}}
	got := exchange[*kmsg.OffsetFetchResponse](c, q).Topics[0].Partitions[0]
	want := groupPosition{offset: at.offset, metadata: metadata}
	c.check(got.ErrorCode == 0 && positionIn(got) == want, "after %s, OffsetFetch gives %v and the code %d, not %v", after, positionIn(got), got.ErrorCode, want)
}

// expectKept commits, and checks that the group is there.
func (c *trialConn) expectKept(what, group string, at partitionOffset, metadata string) {
	c.expect(what, c.commitWith(group, at, &metadata), nil)
	c.expectPosition(what, group, at, metadata)
}

func (t *callTrial) commitMetadata() {
	c := t.connect()
	logs := c.newTopic("noted", 2)
	log := logs[0]
	c.write(log, anySamples(20))
	other := t.connect()
	c.eachVersion(kmsg.OffsetCommit, func(version int16) {
		c.expectKept("a commit that changes only the metadata", "one", log.at(5), fmt.Sprint("version ", version, " ü\x00"))
	})
	c.expectKept("a commit with the longest metadata", "one", log.at(6), string(letters(metadataBytesMax)))
	c.expectKept("a commit with empty metadata", "one", log.at(6), "")
	for _, offset := range []int64{0, 1, 2, 1, 0, 7} {
		c.expectKept("a commit near the beginning", "one", log.at(offset), fmt.Sprint("at ", offset))
	}
	other.eachVersion(kmsg.OffsetFetch, func(int16) { other.expectPosition("a commit at another node", "one", log.at(7), "at 7") })
	t.expect("a commit with null metadata", c.commitWith("one", log.at(7), nil), nil)
	c.expectPosition("a commit with null metadata", "one", log.at(7), "")
	for special, offset := range map[int64]int64{latestOffset: -1, earliestOffset: 0} {
		c.expectKept("a commit", "one", log.at(7), "before")
		t.expect("a commit of a special value", c.commitWith("one", log.at(special), new("special")), nil)
		c.expectPosition(fmt.Sprint("a commit of ", special), "one", log.at(offset), "")
	}

	c.expectKept("a commit", "one", log.at(8), "kept")
	q := commitRequest("one", log.at(9))
	q.Topics[0].Partitions[0].Metadata = new(string(letters(metadataBytesMax + 1)))
	q.Topics[0].Partitions = append(q.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: 1, Offset: 3, Metadata: new("beside")})
	answers := exchange[*kmsg.OffsetCommitResponse](c, q).Topics[0].Partitions
	t.expect("a commit with too much metadata", kerr.ErrorForCode(answers[0].ErrorCode), kerr.OffsetMetadataTooLarge)
	t.expect("the commit beside it", kerr.ErrorForCode(answers[1].ErrorCode), nil)
	c.expectPosition("a refused commit", "one", log.at(8), "kept")
	c.expectPosition("a commit beside a refused one", "one", logs[1].at(3), "beside")
}

// metadataOfMovedGroups lets a stream client and the operator move a group. It waits until each store is written.
func (t *callTrial) metadataOfMovedGroups() {
	c := t.connect()
	log := c.newStream("moved", "")
	c.write(log, anySamples(20))
	ctx, cancel := context.WithTimeout(context.Background(), consumeTimeout)
	defer cancel()
	streams, err := client.DialLeader(ctx, t.streamConfig(), log.topic)
	t.expect("a stream client", err, nil)
	defer streams.Abort()
	moves := []struct {
		group    string
		offset   int64
		metadata string
	}{{"staying", 10, "note"}, {"advanced", 15, ""}, {"rewound", 5, ""}}
	for _, m := range moves {
		c.expectKept("a commit", m.group, log.at(10), "note")
	}
	for _, m := range moves {
		t.expect("a stored offset", streams.StoreOffset(m.group, log.topic, uint64(m.offset-1)), nil)
		time.Sleep(spreadTime)
		c.expectPosition("a stream client's store", m.group, log.at(m.offset), m.metadata)
	}
	time.Sleep(storeWindow)
	for _, m := range moves {
		c.expectPosition("a stream client's store is written", m.group, log.at(m.offset), m.metadata)
	}
	t.operate("tracking set --yes --vhost %s %s staying 9", t.vhost, log.topic)
	c.expectPosition("an operator has set the same offset", "staying", log.at(10), "")
}

// sharedMetadata fills a stream's share with the longest values.
func (t *callTrial) sharedMetadata() {
	c := t.connect()
	logs := c.newTopic("crowded", 2)
	at := logs[0].at(5)
	longest := string(letters(metadataBytesMax))
	for i := range sharedMetadataBytesMax / metadataBytesMax {
		t.expect("a commit within the stream's share", c.commitWith(fmt.Sprint("group-", i), at, &longest), nil)
	}
	c.expectKept("a commit with small metadata in a full stream", "late", at, string(letters(smallMetadataBytes)))
	c.expectKept("another one", "late", at, "small")
	t.expect("a commit beyond the stream's share", c.commitWith("late", at.partition.at(6), new(string(letters(smallMetadataBytes+1)))), kerr.OffsetMetadataTooLarge)
	c.expectPosition("a refused commit", "late", at, "small")
	c.expectKept("a commit that does not grow", "group-0", at.partition.at(6), "other"+longest[len("other"):])
	c.expectKept("a commit in another partition", "late", logs[1].at(5), longest)
	c.expectKept("a commit that frees space", "group-1", at, "")
	c.expectKept("a commit that takes that space", "late", at, longest)
	t.app.events.add("streams full of metadata", 1)
}
