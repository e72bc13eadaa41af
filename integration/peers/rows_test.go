package peers

import (
	"testing"

	"github.com/millrace/millrace/internal/cli/bench"
)

// A row is one load, measured in turn on a Millrace subject and on the peers that its lines name.
type row struct {
	id, work string
	subject  *subject
	load     load
	lines    []line
}

// A line of the table compares one figure with a peer's. The goal is optional.
type line struct {
	figure figure
	peer   *subject
	goal   goal
}

// A load is the work of a row. It has either round or whole.
type load struct {
	// round measures one round. It must call r.measure once.
	round func(r *round)
	// whole measures a row that mostly waits, and whose rounds therefore overlap.
	whole func(t *testing.T, run *run, into *result)
	// latency makes the rounds twice as long, and less tolerant of freezes.
	latency bool
	// cold skips the warm-up, for a load that has its own.
	cold bool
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

// peerRows are in the order of running. Rows that share a RabbitMQ are neighbours, because it
// starts slowly. P17 fills the minute for which P16 waits.
var peerRows = []row{
	{"M1", "10,000/s over 1,000 streams, disk capped at 3,000 writes/s", millrace1, spread(3000), []line{
		{rate, oneStream1, ratioAtLeast(0.98)}, {confirmP50, oneStream1, ratioAtMost(4)}, {confirmP99, oneStream1, ratioAtMost(6)}}},
	{"M3", "10,000/s over 1,000 streams, 3 nodes", millrace3, spread(0), []line{
		{confirmP50, oneStream3, ratioAtMost(10)}, {confirmP99, oneStream3, noGoal}, {cpu, oneStream3, noGoal}}},
	{"M2", "10,000/s over 1,000 streams", millrace1, spread(0), []line{
		{confirmP50, rabbit1, noGoal}, {confirmP99, rabbit1, ratioAtMost(2)}, {cpu, rabbit1, noGoal}}},
	{"P6", "publish 100 B, 3 nodes", millrace3, publish(small), []line{
		{rate, rabbit3, ratioAtLeast(4)}, {cpu, rabbit3, noGoal}}},
	{"P7", "publish 1 KiB, 3 nodes", millrace3, publish(large), []line{
		{rate, rabbit3, ratioAtLeast(2)}, {cpu, rabbit3, noGoal}}},
	{"P10", "read 100 B, 3 nodes", millrace3, read(small, fromLeader), []line{
		{rate, rabbit3, ratioAtLeast(6.2)}, {cpu, rabbit3, noGoal}}},
	{"P8", "publish 100 B, both brokers sync", millrace1, publish(small), []line{
		{rate, natsSync1, ratioAtLeast(880)}}},
	{"P8", "publish 100 B, both brokers sync, 3 nodes", millrace3, publish(small), []line{
		{rate, natsSync3, ratioAtLeast(21.5)}}},
	{"P11", "publisher to reader, 1,000/s", millrace1, endToEnd(single, 1000), []line{
		{p50, disk, excessAtMost(0.34)}, {p99, disk, excessAtMost(0.56)}}},
	{"P13", "publisher to reader, 1,000/s, 3 nodes", millrace3, endToEnd(single, 1000), []line{
		{p50, nats3, ratioAtMost(1.5)}, {p99, nats3, ratioAtMost(1.5)}, {p999, nats3, atMost(10)}}},
	{"P15", "1,000 streams, a message a second each", millrace1, load{round: manyStreams, cold: true}, []line{
		{cpu, nats1, ratioAtMost(1)}, {creation, nats1, ratioAtMost(1.5)}}},
	{"P1", "publish 100 B", millrace1, publish(small), []line{
		{rate, rabbit1, ratioAtLeast(7)}, {cpu, rabbit1, atMost(0.25)}}},
	{"P2", "publish 100 B, frames of 1,000, window of 200,000", millrace1, publish(traffic(1, 100, 1000, 200_000)), []line{
		{rate, rabbit1, ratioAtLeast(10)}}},
	{"P3", "publish 1 KiB", millrace1, publish(large), []line{
		{rate, rabbit1, noGoal}, {throughput, disk, ratioAtLeast(1)}}},
	{"P4", "publish 100 B, 4 publishers and streams", millrace1, publish(traffic(4, 100, 100, 10_000)), []line{
		{rate, rabbit1, ratioAtLeast(7)}}},
	{"P5", "publish 100 B, one message a frame", millrace1, publish(single), []line{
		{rate, rabbit1, ratioAtLeast(1.2)}, {cpu, rabbit1, atMost(1.5)}}},
	{"P9", "read 100 B", millrace1, read(small, fromLeader), []line{
		{rate, rabbit1, ratioAtLeast(1.5)}, {cpu, rabbit1, atMost(0.03)}}},
	{"P9", "read 100 B with the Java client", millrace1, readWithJava(1), []line{
		{rate, rabbit1, ratioAtLeast(1.5)}, {cpu, rabbit1, noGoal}}},
	{"M4", "read sub-batches of 10 with the Java client", millrace1, readWithJava(10), []line{
		{rate, rabbit1, ratioAtLeast(1.2)}, {cpu, rabbit1, noGoal}}},
	{"P9", "read 1 KiB", millrace1, read(large, fromLeader), []line{
		{rate, rabbit1, noGoal}, {cpu, rabbit1, atMost(0.15)}}},
	{"P12", "publisher to reader, 20,000/s", millrace1, endToEnd(single, 20_000), []line{
		{p50, rabbit1, noGoal}, {p99, rabbit1, ratioAtMost(0.7)}, {p99, nats1, ratioAtMost(0.7)}}},
	{"P14", "store offsets", millrace1, load{round: storeOffsets}, []line{
		{rate, rabbit1, ratioAtLeast(6.1)}, {queryP99, rabbit1, noGoal}}},
	{"P18", "publish 50/s beside 1,000 readers at the tail", millrace1, load{round: tailReaders, cold: true}, []line{
		{confirmP50, rabbit1, noGoal}, {slowdown, rabbit1, atMost(2)}, {readersP50, rabbit1, noGoal}}},
	{"P16", "start and memory", millrace1, load{whole: footprint}, []line{
		{startTime, nats1, noGoal}, {idleMemory, nats1, noGoal}, {peakMemory, nats1, atMost(80)}, {keptMemory, nats1, atMost(60)}}},
	{"P17", "messages left beside stored offsets, one round", millrace1, load{whole: survival}, survivalLines()},
}

// releaseRows show that one busy stream is as fast as in the last release. ROWS=release picks them,
// and a missed goal then fails the run.
var releaseRows = []row{
	{"R1", "publish 100 B", millrace1, publish(small), []line{{rate, released1, ratioAtLeast(0.95)}, {cpu, released1, noGoal}}},
	// R2 has no goal: its rounds differ by a factor of two, which would hide a loss of 5 %.
	{"R2", "publish 100 B, one message a frame", millrace1, publish(single), []line{{rate, released1, noGoal}, {cpu, released1, noGoal}}},
	{"R3", "publish 100 B, 3 nodes", millrace3, publish(small), []line{{rate, released3, ratioAtLeast(0.95)}, {cpu, released3, noGoal}}},
}

// clusterRows show what replication and TLS between nodes cost. ROWS=cluster picks them.
var clusterRows = []row{
	clusterRow("C1", "publish 100 B", publish(small), rate),
	clusterRow("C2", "publish 1 KiB", publish(large), rate),
	clusterRow("C3", "publish 100 B, 8 streams", publish(traffic(8, 100, 100, 10_000)), rate),
	clusterRow("C4", "publish 1 KiB, 8 streams", publish(traffic(8, 1024, 100, 10_000)), rate),
	clusterRow("C5", "read 100 B from the leader", read(small, fromLeader), rate),
	clusterRow("C6", "read 100 B from a follower", read(small, fromFollower), rate),
	clusterRow("C7", "read 1 KiB from the leader", read(large, fromLeader), rate),
	clusterRow("C8", "read 1 KiB from a follower", read(large, fromFollower), rate),
	clusterRow("C9", "read 100 B, 8 streams", read(traffic(8, 100, 100, 10_000), fromLeader), rate),
	clusterRow("C10", "read 1 KiB, 8 streams", read(traffic(8, 1024, 100, 10_000), fromLeader), rate),
	clusterRow("C11", "publisher to reader, 1,000/s", endToEnd(single, 1000), p50, p99),
	clusterRow("C12", "publisher to reader, 20,000/s, frames of 20", endToEnd(traffic(1, 100, 20, 10_000), 20_000), p50, p99),
	clusterRow("C13", "publisher to reader, 2,000/s of 1 KiB", endToEnd(traffic(1, 1024, 1, 10_000), 2000), p50, p99),
	clusterRow("C14", "publisher to reader, 8,000/s, 8 streams", endToEnd(traffic(8, 100, 1, 10_000), 8000), p50, p99),
}

func clusterRow(id, work string, l load, shown ...figure) row {
	r := row{id: id, work: work + ", 3 nodes", subject: millrace3, load: l}
	for _, f := range append(shown, cpu) {
		r.lines = append(r.lines, line{f, millrace1, noGoal}, line{f, millraceTLS, noGoal})
	}
	return r
}
