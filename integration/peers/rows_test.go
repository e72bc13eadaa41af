package peers

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
)

// A row is one load, measured in turn on a Millrace subject and on the peers that its lines name.
type row struct {
	id, work string
	subject  *subject
	load     load
	lines    []line
}

// A line of the table compares one metric with a peer's. The peer and the goal are optional.
type line struct {
	metric metric
	peer   *subject
	goal   goal
}

// A load is the work of a row. It has either round or whole.
type load struct {
	// round measures one round. It must call r.measure once.
	round func(r *round)
	// whole measures a row whose rounds share their preparations, or overlap.
	whole func(t *testing.T, run *run, into *result)
	// latency makes the rounds twice as long, and less tolerant of freezes.
	latency bool
	// cold skips the warm-up, for a load that has its own.
	cold bool
	// many means that the load uses r.manyStreams.
	many bool
	// needs, if set, says why this machine can't run the load. The row is then skipped with a note.
	needs func() error
}

// traffic has one publisher for each stream.
func traffic(streams, size, frame, window int) bench.Load {
	return bench.Load{Producers: streams, Consumers: streams, Streams: streams, Size: size, Frame: frame, Window: window}
}

var (
	small  = traffic(1, 100, 100, 10_000)
	large  = traffic(1, 1024, 100, 10_000)
	single = traffic(1, 100, 1, 10_000)
)

// pageRows are those of docs/performance.md, in the order of running. The letter of an id names its
// group: K for bulk work, L for live traffic and many streams, and N for rows with no goal.
//
// L1, L2, L4 and K5 compare no latency with RabbitMQ. A second client on an idle machine measured
// about 1 ms where L1 and L4 gave RabbitMQ about 50 ms, and the difference is not explained.
var pageRows = slices.Concat(mixedRows, peerRows)

// peerRows that share a RabbitMQ are neighbours, because it starts slowly. Those with many streams
// come last among them, because RabbitMQ keeps these streams.
var peerRows = []row{
	{"L7", "start with 10,000 streams after a regular stop", millrace1, load{whole: restart}, []line{
		{startTime, released1, ratioAtMost(1.0 / 3)}, {startCPU, released1, noGoal}}},
	{"N7", "start and memory", millrace1, load{round: footprint, cold: true}, []line{
		{startTime, nats1, noGoal}, {idleMemory, nats1, noGoal}, {peakMemory, nats1, noGoal}}},

	{"K2", "publish 100 B, 3 nodes", millrace3, publish(small), []line{
		{rate, rabbit3, ratioAtLeast(2.5)}, {rate, released3, withinNoise}}},
	{"K4", "publish 1 KiB, 3 nodes", millrace3, publish(large), []line{
		{rate, rabbit3, noGoal}, {written, disk, ratioAtLeast(1)}}},
	{"N2", "publish 100 B, one message a frame, 3 nodes", millrace3, publish(single), []line{
		{rate, rabbit3, noGoal}}},
	{"L5", "10,000/s over 1,000 streams, 3 nodes", millrace3, spread(0), []line{
		{cpu, rabbit3, ratioAtMost(0.3)}, {rate, rabbit3, noGoal}, {confirmP99, rabbit3, ratioAtMost(2)}}},

	{"K1", "publish 100 B", millrace1, publish(small), []line{
		{rate, rabbit1, ratioAtLeast(5)}, {rate, released1, withinNoise}, {cpu, rabbit1, noGoal}}},
	{"K3", "publish 1 KiB", millrace1, publish(large), []line{
		{rate, rabbit1, noGoal}, {written, disk, ratioAtLeast(1)}}},
	{"N1", "publish 100 B, one message a frame", millrace1, publish(single), []line{
		{rate, rabbit1, noGoal}}},
	{"N3", "read 100 B", millrace1, read(small), []line{
		{rate, rabbit1, noGoal}}},
	{"N4", "publisher to consumer, 1,000/s", millrace1, endToEnd(single, 1000), []line{
		{p50, rabbit1, noGoal}, {p50, nats1, noGoal}}},
	{"N5", "publisher to consumer, 20,000/s", millrace1, endToEnd(single, 20_000), []line{
		{p50, rabbit1, noGoal}, {p99, rabbit1, noGoal}, {p99, disk, noGoal}}},
	{"N6", "1,000 consumers store 20,000 offsets a second", millrace1, load{whole: survival}, []line{
		{messagesLeft, rabbit1, noGoal}, {rate, rabbit1, noGoal}}},
	{"L4", "10,000/s over 1,000 streams", millrace1, spread(0), []line{
		{confirmP50, nil, noGoal}, {confirmP99, disk, noGoal}, {cpu, rabbit1, noGoal}}},
	{"L6", "1,000 streams, a message a second each", millrace1, load{round: quietStreams, cold: true, many: true}, []line{
		{cpu, nats1, ratioAtMost(1.2)}, {cpu, rabbit1, noGoal}}},
	{"K5", "10,000/s over 1,000 streams, disk capped at 3,000 writes/s", millrace1, spread(3000), []line{
		{rate, oneStream1, ratioAtLeast(0.98)}, {confirmP50, oneStream1, ratioAtMost(4)}, {confirmP99, nil, noGoal}}},
}

// releaseRows repeat the lines of K1 and K2 that show one busy stream to be as fast as in the last
// release. ROWS=release picks them, and a missed goal then fails the run.
var releaseRows = []row{
	{"R1", "publish 100 B", millrace1, publish(small), []line{{rate, released1, withinNoise}}},
	{"R2", "publish 100 B, 3 nodes", millrace3, publish(small), []line{{rate, released3, withinNoise}}},
}

// extraRows are not on the page. ROWS=extra picks them.
var extraRows = []row{
	{"X1", "publish 100 B, 3 nodes with TLS between them", millraceTLS, publish(small), []line{
		{rate, withoutTLS, noGoal}, {cpu, withoutTLS, noGoal}}},
	{"X2", "publish 1 KiB, 3 nodes with TLS between them", millraceTLS, publish(large), []line{
		{rate, withoutTLS, noGoal}, {cpu, withoutTLS, noGoal}}},
	{"X3", "publisher to consumer, 1,000/s, 3 nodes", millrace3, endToEnd(single, 1000), []line{
		{p50, nats3, noGoal}, {p99, nats3, noGoal}, {p99, disk, noGoal}}},
	{"X4", "publish 50/s beside 1,000 consumers at the tail", millrace1, load{round: tailReaders, cold: true}, []line{
		{confirmP50, rabbit1, noGoal}, {slowdown, rabbit1, noGoal}, {readersP50, rabbit1, noGoal}}},
	{"X5", "publish 100 B, both brokers sync", millrace1, publish(small), []line{
		{rate, natsSync1, noGoal}}},
}

// A headline is one of the few metrics with which the page opens. It repeats the first line of a
// row that has RabbitMQ as its peer.
type headline struct{ id, text string }

var headlines = []headline{
	{"K1", "messages of 100 B confirmed in batches of 100, one node"},
	{"K2", "the same on three nodes"},
	{"N3", "messages of 100 B read"},
	{"N4", "median time from publisher to consumer"},
}
