package whole

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file checks the part of K10 that holds for any producer.

func (t *callTrial) acknowledgements() {
	c := t.connect()
	logs := append(c.newTopic("acks", 3), c.newStream("plain", ""))
	c.eachVersion(kmsg.Produce, func(int16) { c.produceToAll(logs) })
	log := logs[0]
	same := anySamples(2)
	for range 3 { // without a producer id, nothing is a duplicate
		c.write(log, same)
		t.connect().write(log, same)
	}

	var answered []int64 // the offsets of the requests that get an answer
	for i := range 300 { // more than a connection queues
		acks := []int16{acksNone, acksAll, acksNone, acksLeader}[i%4]
		samples := anySamples(1 + i%3)
		c.post(produceRequest(acks, log.gets(newBatch(samples))))
		if acks != acksNone {
			answered = append(answered, log.end())
		}
		log.samples = append(log.samples, samples...)
	}
	for _, base := range answered {
		got := c.nextProduced()[log.topicPartition]
		t.check(got.err == nil && got.base == base, "one of many requests in flight gets %+v, not %v", got, log.at(base))
	}

	leaving := t.connect()
	last := anySamples(3)
	leaving.post(produceRequest(acksNone, log.gets(newBatch(last))))
	_ = leaving.Close() // the log shows what has arrived
	log.samples = append(log.samples, last...)
	failing := t.connect()
	failing.post(produceRequest(acksNone, logs[1].gets(newBatch(last)), topicPartition{topic: "acks", number: 3}.gets(newBatch(last))))
	logs[1].samples = append(logs[1].samples, last...)
	failing.expectDisconnect("a batch with acks=0 has failed")
	time.Sleep(promptly)
	for _, log := range logs {
		t.connect().expectLog(log, 0)
	}
}

// produceToAll puts batches that must fail between the others of one request.
func (c *trialConn) produceToAll(logs []*expectedLog) {
	failing := []topicPartition{{topic: logs[0].topic, number: -1}, {topic: logs[0].topic, number: 3}, {topic: "missing"}, {topic: logs[3].topic, number: 1}}
	var batches []addressedBatch
	var sent [][]sample
	for i, log := range logs {
		sent = append(sent, anySamples(1+i))
		batches = append(batches, log.gets(newBatch(sent[i])), failing[i].gets(newBatch(sent[i])))
	}
	c.post(produceRequest(acksAll, batches...))
	got := c.nextProduced()
	for i, log := range logs {
		c.expectStored("a batch beside failing ones", got[log.topicPartition], log, sent[i])
		c.expect(fmt.Sprint("a batch for ", failing[i]), got[failing[i]].err, kerr.UnknownTopicOrPartition)
	}
}

// refusedBatches checks that no part of such a batch is stored, and that it harms neither its request nor its producer.
func (t *callTrial) refusedBatches() {
	c := t.connect()
	logs := c.newTopic("malformed", 2)
	log := logs[0]
	next := c.initProducer()
	for what, spoil := range map[string]func(*kmsg.RecordBatch){
		"too high a count":    func(b *kmsg.RecordBatch) { b.NumRecords++; b.LastOffsetDelta++ },
		"too low a count":     func(b *kmsg.RecordBatch) { b.NumRecords--; b.LastOffsetDelta-- },
		"a wrong last delta":  func(b *kmsg.RecordBatch) { b.LastOffsetDelta++ },
		"a truncated record":  func(b *kmsg.RecordBatch) { b.Records = b.Records[:len(b.Records)-1] },
		"an old format":       func(b *kmsg.RecordBatch) { b.Magic = 1 },
		"an unknown codec":    func(b *kmsg.RecordBatch) { b.Attributes = 5 },
		"a wrong codec":       func(b *kmsg.RecordBatch) { b.Attributes = gzipCodec },
		"a transaction":       func(b *kmsg.RecordBatch) { b.Attributes = 0x10 },
		"control records":     func(b *kmsg.RecordBatch) { b.Attributes = 0x20 },
		"a negative sequence": func(b *kmsg.RecordBatch) { b.FirstSequence = -1 },
	} {
		samples := anySamples(3)
		spoilt := next.batch(samples)
		spoil(spoilt)
		c.post(produceRequest(acksAll, log.gets(spoilt), logs[1].gets(newBatch(samples))))
		got := c.nextProduced()
		refusal := got[log.topicPartition].err
		t.check(refusal != nil && !isAcknowledged(refusal) && !isTemporary(refusal), "a batch with %s gives %v", what, refusal)
		t.expectStored("the batch beside one with "+what, got[logs[1].topicPartition], logs[1], samples)
		next = c.writeAt(next, log, anySamples(2))
	}

	good := log.gets(newBatch(plainSamples(2, 50)))
	flipped := addressedBatch{to: good.to, data: slices.Clone(good.data)}
	flipped.data[len(flipped.data)-10] ^= 1
	t.expect("a batch with a wrong checksum", c.produce(flipped).err, kerr.CorruptMessage)
	t.expectRefusal("two batches for one partition", c.produce(addressedBatch{to: good.to, data: slices.Repeat(good.data, 2)}).err)
	c.post(produceRequest(2, good))
	t.expect("acks=2", c.nextProduced()[good.to].err, kerr.InvalidRequiredAcks)
	c.refuseTransactions(good)
	for _, log := range logs {
		c.expectLog(log, 0)
	}
}

func (c *trialConn) refuseTransactions(b addressedBatch) {
	q := produceRequest(acksAll, b)
	q.TransactionID = new("transaction")
	c.post(q)
	c.expect("a transactional Produce", c.nextProduced()[b.to].err, kerr.TransactionalIDAuthorizationFailed)
	initialized := exchange[*kmsg.InitProducerIDResponse](c, &kmsg.InitProducerIDRequest{TransactionalID: q.TransactionID, ProducerID: -1, ProducerEpoch: -1})
	c.expect("a transactional InitProducerId", kerr.ErrorForCode(initialized.ErrorCode), kerr.TransactionalIDAuthorizationFailed)
	found := exchange[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 1, CoordinatorKey: "transaction", CoordinatorType: 1})
	c.expect("a transaction's FindCoordinator", kerr.ErrorForCode(found.ErrorCode), kerr.TransactionalIDAuthorizationFailed)
}
