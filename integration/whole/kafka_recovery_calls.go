package whole

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has the single requests that check K13 at each stage of a recovery.

// newSamples are for the scripted producer. The group reads them too, so the ledger must know them.
func (r *recovery) newSamples() (samples []sample) {
	producer := r.app.ledger.addProducer()
	for range 3 {
		number := r.app.ledger.addRecord(producer)
		r.app.ledger.giveUp(number, mayBeStored)
		samples = append(samples, sample{value: numberedValue(number), millis: 1})
	}
	return samples
}

// write returns the end of the log after a batch.
func (r *recovery) write(c *trialConn, at sequence, samples []sample) (end int64) {
	r.await(shareTimeout, func() string {
		got := c.produce(r.partition.gets(at.batch(samples)))
		end = got.base + int64(len(samples))
		return unless(got.err == nil, fmt.Sprint("a batch gives ", got.err))
	})
	return end
}

func (r *recovery) writeKept(nodes []int) {
	r.conn = r.connectTo(nodes[0])
	r.readers = []*trialConn{r.connectTo(nodes[0]), r.connectTo(nodes[1])}
	r.kept = r.conn.initProducer()
	r.keptEnd = r.write(r.conn, r.kept, r.newSamples())
	r.witness = r.conn.enter(joinRequest(r.group, cooperativeAssignor, recoveredTopic), &expectedLog{topicPartition: r.partition})
	r.expect("a commit", r.conn.commitOf(r.witness, r.partition.at(r.keptEnd)), nil)
}

func (r *recovery) writeLost() {
	r.lost = r.kept.plus(3)
	r.resent = r.newSamples()
	r.lostEnd = r.write(r.conn, r.lost, r.resent)
	for _, reader := range r.readers {
		r.await(shareTimeout, func() string {
			got := reader.fetch(r.partition.at(r.lostEnd - 1))
			return unless(len(got.records) == 1, fmt.Sprintf("a reader gets %+v", got))
		})
	}
}

// withoutQuorum checks that no answer passes the outage off as a fact, and that it stops no other topic.
func (r *recovery) withoutQuorum() {
	c := r.conn
	time.Sleep(outageNoticed)
	r.await(consumeTimeout, func() string {
		err := c.createTopic(topicToCreate(spareTopic, 1), false)
		return unless(err == nil || errors.Is(err, kerr.TopicAlreadyExists), fmt.Sprint("CreateTopics gives ", err))
	})
	spare := &expectedLog{topicPartition: topicPartition{topic: spareTopic}}
	c.awaitLeaders(spare)
	a := c.describeTopics(false, recoveredTopic)
	p := a.Topics[0].Partitions[0]
	r.check(r.brokersIn(a)[p.Leader] != "" && p.ErrorCode == 0 && len(p.ISR) < 2 && (len(p.OfflineReplicas) == 2 || a.Version < 5), "Metadata for a partition without a quorum is %+v", p)

	samples := anySamples(2)
	c.post(produceRequest(acksAll, r.partition.gets(r.lost.plus(3).batch(r.newSamples())), spare.gets(newBatch(samples))))
	got := c.nextProduced()
	r.check(isTemporary(got[r.partition].err), "a batch for a partition without a quorum gives %v", got[r.partition].err)
	r.expectStored("a batch beside one without a quorum", got[spare.topicPartition], spare, samples)
	c.post(usualLimits.request(r.partition.at(r.lostEnd), spare.at(0)))
	fetched := c.nextFetched()[r.partition]
	r.check(fetched.err == nil || isTemporary(fetched.err), "a Fetch beyond the last replica's end gives %v", fetched)
	c = r.connectTo(slices.Index(r.seeds, c.RemoteAddr().String())) // a node may send a client away after such answers
	r.check(kerr.IsRetriable(c.listOffset(r.partition, latestOffset).err), "ListOffsets succeeds without a quorum")

	c.expectCommit("stopped", spare.at(2), 2)
	r.check(kerr.IsRetriable(c.commitAll("stopped", r.partition.at(1))[r.partition]), "a commit succeeds without a quorum, or fails for good")
	c.eachVersion(kmsg.OffsetFetch, func(version int16) {
		offsets, err := c.committed(r.group, spare.topicPartition, r.partition)
		r.check(kerr.IsRetriable(offsets[r.partition].err) && (version < 2 || kerr.IsRetriable(err)), "version %d of OffsetFetch gives %+v and %v without a quorum", version, offsets, err)
	})
	r.expect("ListGroups without a quorum", kerr.ErrorForCode(exchange[*kmsg.ListGroupsResponse](c, &kmsg.ListGroupsRequest{}).ErrorCode), kerr.CoordinatorLoadInProgress)
	r.latecomer = c.enter(joinRequest("latecomer", rangeAssignor, recoveredTopic, spareTopic), spare)
	r.expect("the heartbeat of a member that lacks only a partition without a quorum", c.heartbeat(r.latecomer), nil)
}

// acrossTheGap follows the recovery, before any new record.
func (r *recovery) acrossTheGap() {
	c := r.conn
	time.Sleep(promptly)
	r.expect("the heartbeat of a member that has read lost records", c.heartbeat(r.witness), kerr.UnknownMemberID)
	r.expect("its commit", c.commitOf(r.witness, r.partition.at(r.lostEnd)), kerr.UnknownMemberID)
	c.expectCommitted(r.group, r.partition.at(r.keptEnd))
	r.expect("the heartbeat of a member that can get the recovered partition", c.heartbeat(r.latecomer), kerr.RebalanceInProgress)
	r.expect("a leave", c.leave(r.latecomer), nil)
	for _, reader := range r.readers {
		for _, from := range []int64{r.lostEnd, r.keptEnd, r.lostEnd + 1000, r.lostEnd} {
			got := reader.fetch(r.partition.at(from))
			r.check(got.err == nil && len(got.records) == 0, "a Fetch at %d in an empty gap gives %+v", from, got)
		}
	}

	r.expect("a batch that follows lost ones", c.produce(r.partition.gets(r.lost.plus(3).batch(r.resent))).err, kerr.OutOfOrderSequenceNumber)
	end := r.write(r.readers[1], r.lost, r.resent)
	first := end - int64(len(r.resent))
	r.check(first > r.lostEnd+1000, "a lost batch is sent again, and gets the offset %d, although the log had reached %d", first, r.lostEnd)
	again := c.produce(r.partition.gets(r.lost.batch(r.resent))) // this node has confirmed the lost copy
	r.check(again == produced{base: first}, "a batch at offset %d is resent, and gets %v", first, again)
	c.expectOffsetAt(r.partition, latestOffset, end)
	time.Sleep(spreadTime)
	for _, reader := range r.readers {
		for _, from := range []int64{r.lostEnd, r.keptEnd, first - 1} {
			got := reader.fetch(r.partition.at(from))
			r.check(got.err == nil && len(got.records) == len(r.resent) && got.records[0].offset == first, "a Fetch at %d in a gap gives %+v, not the records from %d on", from, got, first)
		}
		var offsets []int64
		for next := r.keptEnd - 1; next < end && len(offsets) < 10; next = offsets[len(offsets)-1] + 1 {
			got := reader.fetch(r.partition.at(next))
			r.check(len(got.records) > 0, "a Fetch at %d before a gap gives %+v", next, got)
			for _, record := range got.records {
				offsets = append(offsets, record.offset)
			}
		}
		r.check(slices.Equal(offsets, []int64{r.keptEnd - 1, first, first + 1, first + 2}), "a reader crosses the gap from %d to %d with the offsets %v", r.keptEnd, first, offsets)
		r.expect("a Fetch beyond the new end", reader.fetch(r.partition.at(end+1)).err, kerr.OffsetOutOfRange)
	}
}
