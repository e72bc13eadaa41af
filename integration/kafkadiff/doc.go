// Package kafkadiff runs random programs on Apache Kafka and on Millrace's Kafka port, and compares the answers.
// It starts no broker. The tests in integration/cases/kafka do, and `make long STEP=kafka-differential` runs them.
//
//	seed ──Generate──▶ Program ──Run──▶ Kafka's answers, or a recording of them ──┐
//	                           └─Run──▶ Millrace's answers ───────────────────────┴─▶ Compare
//
// Read Step, Generate, Answer, Compare and the table in accepted.go, in this order.
//
// A program depends on its seed alone, and never on an answer. So each broker runs it by itself, and CI can use a
// recording in place of Kafka. Nor do the answers depend on timing:
//
//   - Each program has its own topics and groups, and sends one request at a time.
//   - Kafka creates, changes and deletes topics in the background, so such a step waits until that is done.
//   - A join or a leave lasts until all members have their partitions again, in both protocols.
//   - A Fetch is repeated until it has reached the high watermark, because brokers may cut answers where they like.
//     If it gets a session, it goes on in that, and then tries what else a client can do with one.
//   - Only DeleteRecords deletes records, because no limit is low enough, and no session times out.
//
// The programs therefore say nothing about clusters, retention or timeouts, and they have no permissions. The seeds
// of integration/whole cover those. Two refusals agree if their codes do, whatever their texts.
//
// To cover a new call, add it to calls.go, and give it a generator. Answers of any call are compared field by field.
package kafkadiff
